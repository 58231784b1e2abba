<?php

declare(strict_types=1);

namespace Kask;

use Closure;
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
    /** An unchanged session is renewed when less than this share of its TTL is left. */
    private const RENEW_BELOW = 0.9;
    /** An empty session, as written by `php` and `php_binary`, and by `php_serialize`. */
    private const EMPTY = ['', 'a:0:{}'];

    private readonly Signer $signer;

    /** Between open() and read(). */
    private bool $isStarting = false;
    /** The id that validateId() has accepted for the open session. */
    private ?string $validatedId = null;
    /** The outcome of validateId(), which saves read() a request. */
    private string|KaskException|null $prefetched = null;
    /** The id that create_sid() or read() has last seen without a session. */
    private ?string $absentId = null;
    /** @var ?array{id: string, expiresAtMs: int, isCurrent: bool} isCurrent: whether the first secret signed it */
    private ?array $lastRead = null;
    private bool $hasWarned = false;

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
    }

    /** Makes PHP use this handler. Strict mode rejects unknown session ids, which an attacker may have chosen. */
    public function register(): void
    {
        ini_set('session.use_strict_mode', '1');
        session_set_save_handler($this);
    }

    public function open(string $path, string $name): bool
    {
        $this->validatedId = null;
        $this->absentId = null;
        $this->isStarting = true;
        return true;
    }

    public function create_sid(): string
    {
        return $this->absentId = bin2hex(random_bytes(32));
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
        $this->absentId = $value === null ? $id : null;
        return $value instanceof KaskException ? throw $value : $value ?? '';
    }

    public function write(#[SensitiveParameter] string $id, #[SensitiveParameter] string $data): bool
    {
        $key = $this->prefix . $id;
        if (!in_array($data, self::EMPTY, true)) {
            // Even a failed write may create the session.
            $this->absentId = null;
            $value = $this->signer->sign($key, $data);
            $this->sendWithTtl(fn (int $ttlSeconds) => $this->kask->set($key, $value, $ttlSeconds));
        } elseif ($this->absentId !== $id) {
            // Kask does not store empty values. The key stays open: a concurrent request may fill the session.
            $this->kask->delete($key);
        }
        return true;
    }

    /** Renews an unchanged session. Does not restore a deleted one. */
    public function updateTimestamp(#[SensitiveParameter] string $id, #[SensitiveParameter] string $data): bool
    {
        $read = ($this->lastRead['id'] ?? null) === $id ? $this->lastRead : null;
        $leftMs = $read === null ? 0 : $read['expiresAtMs'] - Connection::nowMs();
        if ($data === '' || self::isFresh($leftMs, $this->lifetimeSeconds())) {
            return true;
        }
        try {
            if ($read === null || $read['isCurrent']) {
                $this->sendWithTtl(fn (int $ttlSeconds) => $this->kask->touch($this->prefix . $id, $ttlSeconds), $leftMs);
                return true;
            }
            // Writes the session with a new signature. Reads it first, to keep a change since the last read.
            $value = $this->load($id);
            return $value === null || $this->write($id, $value);
        } catch (KaskException) {
            // The session has not expired yet. PHP logs a warning.
            return false;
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
        $this->kask->delete($this->prefix . $id, final: $this->validatedId === $id);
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

    /** Returns null if the session is absent or has no valid signature. */
    private function load(#[SensitiveParameter] string $id): ?string
    {
        // An id that create_sid() has just returned needs no request.
        if ($this->isStarting && $this->absentId === $id) {
            return null;
        }
        $key = $this->prefix . $id;
        $stored = $this->kask->get($key);
        $verified = $stored === null ? null : $this->signer->verify($key, $stored->value);
        if ($verified === null) {
            return null;
        }
        $this->absentId = null;
        [$value, $isCurrent] = $verified;
        $expiresAtMs = Connection::nowMs() + 1_000 * $stored->ttlSeconds;
        $this->lastRead = ['id' => $id, 'expiresAtMs' => $expiresAtMs, 'isCurrent' => $isCurrent];
        return $value;
    }

    /**
     * Sends a request with the session lifetime, and repeats it with Kask's `max_ttl` if the lifetime is too long.
     *
     * @param Closure(int): mixed $request gets the TTL in seconds
     * @param int $leftMs remaining TTL of an unchanged session, which needs no renewal while that is close to `max_ttl`
     */
    private function sendWithTtl(#[SensitiveParameter] Closure $request, int $leftMs = 0): void
    {
        $ttlSeconds = $this->lifetimeSeconds();
        try {
            $request($ttlSeconds);
        } catch (KaskRefused $refused) {
            $maxTtlSeconds = $refused->maxTtlSeconds;
            if ($maxTtlSeconds === null || $ttlSeconds <= $maxTtlSeconds) {
                throw $refused;
            }
            if (self::isFresh($leftMs, $maxTtlSeconds)) {
                return;
            }
            if (!$this->hasWarned) {
                $this->hasWarned = true;
                // Laravel would turn a warning from trigger_error() into an exception.
                error_log(
                    "The session lifetime of $ttlSeconds s exceeds Kask's max_ttl. Sessions expire after $maxTtlSeconds s "
                    . 'without a request. Raise max_ttl, or shorten the lifetime.',
                );
            }
            $request($maxTtlSeconds);
        }
    }

    private static function isFresh(int $leftMs, int $ttlSeconds): bool
    {
        return $leftMs > self::RENEW_BELOW * 1_000 * $ttlSeconds;
    }

    private function lifetimeSeconds(): int
    {
        return $this->ttlSeconds ?? (int) ini_get('session.gc_maxlifetime');
    }
}
