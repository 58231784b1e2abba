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
 * stored one. The last write wins, but does not restore a deleted or emptied session.
 */
final class KaskSessionHandler implements
    SessionHandlerInterface,
    SessionIdInterface,
    SessionUpdateTimestampHandlerInterface
{
    /** A session that Laravel reads is renewed at once if less than this, and less than half its lifetime, is left. */
    private const RENEW_AT_READ_SECONDS = 300;
    /** A page can read several sessions, and a worker of Laravel Octane keeps its handler for many pages. */
    private const MAX_COPIES = 8;
    /**
     * The classes that saving a session can need. The constructor loads them, because PHP writes the session when autoloading may
     * no longer work. Loading a class from a phar at that time crashes the worker's next page.
     */
    private const CLASSES = [
        Exchange::class,
        ForkDetector::class,
        HandlerWatch::class,
        KaskNotStored::class,
        KaskProtocolError::class,
        KaskRefused::class,
        KaskUnavailable::class,
        Response::class,
        SessionCopy::class,
        StoredSession::class,
    ];

    private readonly SignedStore $store;
    private readonly SessionSaver $saver;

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
    /** @var array<array-key, SessionCopy> by id, the oldest first */
    private array $copies = [];

    /**
     * @param string $prefix prefix of the keys, different for each application
     * @param string|list<string|Signature> $secret signs the sessions; one without a valid signature counts as absent.
     *     In a list, the first secret signs and all are accepted; Signature::None stands for sessions without a signature
     * @param ?int $ttlSeconds defaults to `session.gc_maxlifetime`; shortened to Kask's `max_ttl` with a warning
     */
    public function __construct(
        KaskClient $kask,
        private readonly string $prefix,
        // The type bool is declared only to reject it: without it PHP would convert `true` to '1'.
        #[SensitiveParameter] string|array|bool $secret,
        private readonly ?int $ttlSeconds = null,
    ) {
        $this->store = new SignedStore($kask, $prefix, new Signer($secret), $ttlSeconds);
        $this->saver = new SessionSaver($this->store);
        array_map(class_exists(...), self::CLASSES);
    }

    /**
     * Makes PHP use this handler. Strict mode rejects unknown session ids, which an attacker may have chosen.
     * If the page's session goes to another handler nevertheless, an error is logged at the end of the page.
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
        HandlerWatch::start($this);
    }

    public function open(string $path, string $name): bool
    {
        $this->validatedId = null;
        $this->newId = null;
        $this->isStarting = true;
        HandlerWatch::recordOpen($this);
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
        $isPhpSession = $this->isStarting;
        $this->isStarting = false;
        $this->emptyId = !$value instanceof KaskException && SessionCopy::isEmpty($value) ? $id : null;
        if ($value instanceof KaskException) {
            throw $value;
        }
        $ttlSeconds = $value === null ? 0 : $this->store->lastTtlSeconds;
        unset($this->copies[$id]);
        $this->copies = array_slice($this->copies, 1 - self::MAX_COPIES, preserve_keys: true);
        $this->copies[$id] = new SessionCopy(
            $id,
            $value,
            isUnused: $isPhpSession && $value === null && $this->isUnused($id),
            isClosedAtLogout: $this->validatedId === $id,
            // Kask rounds the TTL to seconds.
            expiresAtMs: $ttlSeconds === 0 ? null : Connection::nowMs() + 1_000 * ($ttlSeconds - 1),
        );
        if (!$isPhpSession && $value !== null && $this->expiresSoon()) {
            // Laravel's logout leaves the key open, so write() has to take a session that has expired for a deleted one.
            $this->updateTimestamp($id, $value);
        }
        return $value ?? '';
    }

    /**
     * Stores the whole session. Does not restore a session that was deleted or emptied meanwhile.
     *
     * @throws KaskException if the changes are not stored, or Kask does not confirm the write
     */
    public function write(#[SensitiveParameter] string $id, #[SensitiveParameter] string $data): bool
    {
        if (!SessionCopy::isEmpty($data)) {
            $this->save($id, $data);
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
        if (SessionCopy::isEmpty($data)) {
            $this->keepEmpty($id, $data);
            return true;
        }
        try {
            $this->store->renew($id);
            return true;
        } catch (KaskException $failure) {
            // The session has not expired yet. After `false`, PHP logs a warning.
            return $failure->problem === SignedStore::OVER_BUDGET;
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
        unset($this->copies[$id]);
        $this->store->delete($id, final: $this->validatedId === $id);
        return true;
    }

    public function close(): bool
    {
        $this->validatedId = $this->prefetched = null;
        HandlerWatch::recordClose($this);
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

    /** Returns null if the session is absent or has no valid signature. */
    private function load(#[SensitiveParameter] string $id): ?string
    {
        // An id that create_sid() has just returned needs no request.
        return $this->isStarting && $this->newId === $id ? null : $this->store->load($id);
    }

    private function save(#[SensitiveParameter] string $id, #[SensitiveParameter] string $data): void
    {
        // Even a failed write may take effect.
        $this->newId = $this->emptyId = null;
        $this->saver->save($this->copies[$id] ?? new SessionCopy($id, null, isUnused: true), $data);
    }

    /** Emptying a session may be a logout. Kask accepts a delete even while it refuses writes. */
    private function clear(#[SensitiveParameter] string $id, string $data): void
    {
        try {
            $this->save($id, $data);
        } catch (KaskException) {
            $this->store->delete($id);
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
            if ($isUnused || !$this->store->renew($id)) {
                $this->newId = $this->emptyId = null;
                $this->store->store($id, $data);
            }
        } catch (KaskException $failure) {
            // No data is lost, so the page goes on. After `false`, session_regenerate_id() would drop a login.
            if ($failure->problem !== SignedStore::OVER_BUDGET) {
                error_log("Failed to store or renew an empty session: {$failure->getMessage()}");
            }
        }
    }

    /**
     * Whether PHP has just created the id of an absent session. A wrapper, such as Symfony's, may not call create_sid(). In strict
     * mode, PHP reads an absent session under the id of a cookie only if the wrapper lacks validateId() too.
     */
    private function isUnused(#[SensitiveParameter] string $id): bool
    {
        return self::isOn('session.use_strict_mode') && ($_COOKIE[session_name()] ?? null) !== $id;
    }

    private function expiresSoon(): bool
    {
        $ttlSeconds = $this->store->lastTtlSeconds;
        return $ttlSeconds > 0 && $ttlSeconds < min(self::RENEW_AT_READ_SECONDS, $this->store->lifetimeSeconds() / 2);
    }

    private static function isOn(string $setting): bool
    {
        return filter_var(ini_get($setting), FILTER_VALIDATE_BOOL);
    }
}
