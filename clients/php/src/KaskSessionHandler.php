<?php

declare(strict_types=1);

namespace Kask;

use LogicException;
use SensitiveParameter;
use SessionHandlerInterface;
use SessionIdInterface;
use SessionUpdateTimestampHandlerInterface;

/**
 * Stores PHP sessions in Kask. In an outage it throws: otherwise PHP would start an empty session and overwrite the
 * stored one.
 */
final class KaskSessionHandler implements
    SessionHandlerInterface,
    SessionIdInterface,
    SessionUpdateTimestampHandlerInterface
{
    /** An unchanged session gets the signature of a new secret when less than this share of its TTL is left. */
    private const SIGN_AGAIN_BELOW = 0.9;
    /** An empty session, as written by `php` and `php_binary`, and by `php_serialize`. */
    private const EMPTY = ['', 'a:0:{}'];
    /** Kask's metrics count these refusals. If no data is lost, the handler does not log them: there could be one for each page. */
    private const OVER_BUDGET = 'over_budget';
    /**
     * The classes that a request to Kask can need. The constructor loads them, because PHP writes the session when autoloading may
     * no longer work. Loading a class from a phar at that time crashes the worker's next page.
     */
    private const CLASSES = [
        ForkDetector::class,
        KaskProtocolError::class,
        KaskRefused::class,
        KaskUnavailable::class,
        Response::class,
        StoredSession::class,
    ];

    private readonly Signer $signer;

    /** Between open() and read(). */
    private bool $isStarting = false;
    /** The id that validateId() has accepted for the open session. */
    private ?string $validatedId = null;
    /** The outcome of validateId(), which saves read() a request. */
    private string|KaskException|null $prefetched = null;
    /** The id that create_sid() has returned, until its session is stored. */
    private ?string $newId = null;
    /** The id for which read() has returned an empty session, until a session is stored. */
    private ?string $emptyId = null;
    /** @var ?array{id: string, ttlSeconds: int, isCurrent: bool} isCurrent: whether the first secret signed it */
    private ?array $lastRead = null;

    /**
     * @param string $prefix prefix of the keys, different for each application
     * @param string|list<string|Signature> $secret signs the sessions; one without a valid signature counts as absent.
     *     In a list, the first secret signs and all are accepted; Signature::None stands for sessions without a signature
     * @param ?int $ttlSeconds defaults to `session.gc_maxlifetime`; shortened to Kask's `max_ttl` with a warning
     */
    public function __construct(
        private readonly KaskClient $kask,
        private readonly string $prefix,
        // The type bool is declared only to reject it: without it PHP would convert `true` to '1'.
        #[SensitiveParameter] string|array|bool $secret,
        private readonly ?int $ttlSeconds = null,
    ) {
        $this->signer = new Signer($secret);
        array_map(class_exists(...), self::CLASSES);
    }

    /**
     * Makes PHP use this handler. Strict mode rejects unknown session ids, which an attacker may have chosen.
     *
     * @throws LogicException if PHP would use another handler, or no strict mode
     */
    public function register(): void
    {
        if (self::isOn('session.auto_start')) {
            throw new LogicException('session.auto_start has started a session outside Kask. Turn this setting off');
        }
        if (session_status() === PHP_SESSION_ACTIVE || headers_sent()) {
            throw new LogicException('Call register() before session_start(), and before any output');
        }
        // Some hosts have ini_set in disable_functions.
        if (function_exists('ini_set')) {
            ini_set('session.use_strict_mode', '1');
        }
        // PHP does not warn if php_admin_value has locked a setting, and session_set_save_handler() still returns true.
        if (!self::isOn('session.use_strict_mode')) {
            throw new LogicException('session.use_strict_mode is off, and locked. Turn it on in the configuration of PHP or of its pool');
        }
        // With `true`, PHP would save the session before the destructors run, and lose their changes.
        session_set_save_handler($this, false);
        if (ini_get('session.save_handler') !== 'user') {
            throw new LogicException('session.save_handler is locked to another store than Kask. Remove its php_admin_value');
        }
    }

    public function open(string $path, string $name): bool
    {
        $this->validatedId = null;
        $this->newId = null;
        $this->isStarting = true;
        return true;
    }

    /** Returns 32 characters, as PHP does by default. Applications keep ids in columns of that size. */
    public function create_sid(): string
    {
        return $this->newId = bin2hex(random_bytes(16));
    }

    public function validateId(#[SensitiveParameter] string $id): bool
    {
        if (!preg_match('/^[A-Za-z0-9,-]{22,256}$/D', $id)) {
            return false;
        }
        if (!$this->isStarting) {
            return $this->load($id) !== null;
        }
        try {
            $this->prefetched = $this->load($id);
        } catch (KaskException $failure) {
            // After an exception or `false` PHP would send a new id, and the user would lose the session. read() throws it.
            $this->prefetched = $failure;
        }
        $this->validatedId = $this->prefetched === null ? null : $id;
        return $this->validatedId !== null;
    }

    public function read(#[SensitiveParameter] string $id): string
    {
        $value = $this->isStarting && $this->validatedId === $id ? $this->prefetched : $this->load($id);
        $this->isStarting = false;
        $this->emptyId = in_array($value ?? '', self::EMPTY, true) ? $id : null;
        return $value instanceof KaskException ? throw $value : $value ?? '';
    }

    public function write(#[SensitiveParameter] string $id, #[SensitiveParameter] string $data): bool
    {
        if (!in_array($data, self::EMPTY, true)) {
            $this->store($id, $data);
        } elseif ($this->emptyId === $id) {
            // PHP calls write() for an empty session even if the page has not changed it.
            $this->keepEmpty($id, $data);
        } else {
            $this->clear($id, $data);
        }
        return true;
    }

    /** Renews an unchanged session. Does not restore the data of a deleted one. */
    public function updateTimestamp(#[SensitiveParameter] string $id, #[SensitiveParameter] string $data): bool
    {
        if (in_array($data, self::EMPTY, true)) {
            $this->keepEmpty($id, $data);
            return true;
        }
        try {
            $this->renew($id);
            return true;
        } catch (KaskException $failure) {
            // The session has not expired yet. After `false`, PHP logs a warning.
            return $failure->problem === self::OVER_BUDGET;
        }
    }

    /**
     * Closes the key if validateId() has accepted the id, which PHP asks for only in strict mode. Any other caller, such
     * as Laravel, reuses the id of an old cookie, and a closed key would lock its user out. The ini setting does not
     * prove strict mode: Laravel ignores it, and so does a wrapper without validateId().
     *
     * @throws KaskException if Kask does not confirm the delete
     */
    public function destroy(#[SensitiveParameter] string $id): bool
    {
        $this->kask->delete($this->keyOf($id), final: $this->validatedId === $id);
        return true;
    }

    public function close(): bool
    {
        $this->validatedId = $this->prefetched = null;
        return true;
    }

    /** Kask expires sessions itself. */
    public function gc(int $max_lifetime): int
    {
        return 0;
    }

    /** Hides ids and values in error pages and var_dump(). */
    public function __debugInfo(): array
    {
        return ['prefix' => $this->prefix, 'ttlSeconds' => $this->ttlSeconds];
    }

    /**
     * Returns the key of a session in Kask. The id is the user's cookie, and must not be in the URL, which proxies and error trackers
     * log. The hash has no secret, so that a change of the secret moves no session.
     */
    private function keyOf(#[SensitiveParameter] string $id): string
    {
        return $this->prefix . hash('sha256', $id);
    }

    /** Returns null if the session is absent or has no valid signature. */
    private function load(#[SensitiveParameter] string $id): ?string
    {
        // An id that create_sid() has just returned needs no request.
        if ($this->isStarting && $this->newId === $id) {
            return null;
        }
        $key = $this->keyOf($id);
        $stored = $this->kask->get($key);
        $verified = $stored === null ? null : $this->signer->verify($key, $stored->value);
        if ($verified === null) {
            return null;
        }
        [$value, $isCurrent] = $verified;
        $this->lastRead = ['id' => $id, 'ttlSeconds' => $stored->ttlSeconds, 'isCurrent' => $isCurrent];
        return $value;
    }

    private function store(#[SensitiveParameter] string $id, #[SensitiveParameter] string $data): void
    {
        // Even a failed write may take effect.
        $this->newId = $this->emptyId = null;
        $key = $this->keyOf($id);
        $this->kask->set($key, $this->signer->sign($key, $data), $this->lifetimeSeconds());
    }

    /** Emptying a session may be a logout. Kask accepts a delete even while it refuses writes. */
    private function clear(#[SensitiveParameter] string $id, string $data): void
    {
        try {
            $this->store($id, $data);
        } catch (KaskException) {
            $this->kask->delete($this->keyOf($id));
        }
    }

    /**
     * Stores an empty session once, so that strict mode accepts its id, and then only renews it. A new cookie or another
     * write could undo a concurrent login.
     */
    private function keepEmpty(#[SensitiveParameter] string $id, string $data): void
    {
        // In strict mode, no other request can use a new id before its session is stored.
        $isUnused = $this->newId === $id && self::isOn('session.use_strict_mode');
        try {
            if ($isUnused || !$this->renew($id)) {
                $this->store($id, $data);
            }
        } catch (KaskException $failure) {
            // No data is lost, so the page goes on. After `false`, session_regenerate_id() would drop a login.
            if ($failure->problem !== self::OVER_BUDGET) {
                error_log("Failed to store or renew an empty session: {$failure->getMessage()}");
            }
        }
    }

    /** Returns false if the session is absent. */
    private function renew(#[SensitiveParameter] string $id): bool
    {
        if (($this->lastRead['id'] ?? null) !== $id || $this->lastRead['isCurrent']) {
            return $this->kask->touch($this->keyOf($id), $this->lifetimeSeconds());
        }
        // A new signature needs a write, which can overwrite a concurrent change. A second read makes that unlikely.
        $value = $this->load($id);
        // Without this limit, servers that differ in their first secret would write the session on every page.
        if ($value !== null && $this->lastRead['ttlSeconds'] <= self::SIGN_AGAIN_BELOW * $this->lifetimeSeconds()) {
            $this->store($id, $value);
        }
        return $value !== null;
    }

    private function lifetimeSeconds(): int
    {
        return $this->ttlSeconds ?? (int) ini_get('session.gc_maxlifetime');
    }

    private static function isOn(string $setting): bool
    {
        return filter_var(ini_get($setting), FILTER_VALIDATE_BOOL);
    }
}
