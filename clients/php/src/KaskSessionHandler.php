<?php

declare(strict_types=1);

namespace Kask;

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

    /** The session that was read or written last. PHP uses one at a time. */
    private ?string $id = null;
    /** Null if the session is absent. */
    private ?string $etag = null;
    /** Null if the session is absent or has no valid signature. */
    private ?string $value = null;
    /** Whether the first secret signed it. */
    private bool $isCurrent = true;
    private int $expiresAtMs = 0;

    /** Between open() and read(). */
    private bool $isStarting = false;
    private ?KaskException $failure = null;

    /**
     * @param string $prefix prefix of the keys, different for each application
     * @param string|list<string|Signature> $secret signs the sessions; one without a valid signature counts as absent.
     *     In a list, the first secret signs and all are accepted; Signature::None stands for sessions without a signature
     * @param bool $atomic throws KaskConflict for sessions that changed since they were read; requires an `atomic` namespace
     * @param ?int $ttlSeconds defaults to `session.gc_maxlifetime`
     */
    public function __construct(
        private readonly KaskClient $kask,
        private readonly string $prefix,
        // The type bool is declared only to reject it: without it PHP would convert `true` to '1'.
        #[SensitiveParameter] string|array|bool $secret,
        private readonly bool $atomic = false,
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
        $this->id = null;
        $this->failure = null;
        $this->isStarting = true;
        return true;
    }

    public function create_sid(): string
    {
        $id = bin2hex(random_bytes(32));
        $this->remember($id, null);
        return $id;
    }

    public function validateId(#[SensitiveParameter] string $id): bool
    {
        if (!preg_match('/^[A-Za-z0-9,-]{22,256}$/D', $id)) {
            return false;
        }
        try {
            $this->refresh($id);
            return $this->value !== null;
        } catch (KaskException $failure) {
            if (!$this->isStarting) {
                throw $failure;
            }
            // After an exception or `false` PHP would send a new id, and the user would lose the session. read() throws it.
            $this->failure = $failure;
            return true;
        }
    }

    public function read(#[SensitiveParameter] string $id): string
    {
        if ($failure = $this->failure) {
            $this->failure = null;
            throw $failure;
        }
        $this->refresh($id);
        $this->isStarting = false;
        return $this->value ?? '';
    }

    public function write(#[SensitiveParameter] string $id, #[SensitiveParameter] string $data): bool
    {
        $isKnown = $this->id === $id;
        $etag = $isKnown ? $this->etag : null;
        $ifMatch = $this->atomic ? $etag : null;
        if (in_array($data, self::EMPTY, true)) {
            // Kask does not store empty values.
            return $isKnown && $etag === null || $this->delete($id, $ifMatch);
        }
        // After a conflict the session has to be read again.
        $this->id = null;
        $key = $this->prefix . $id;
        $ttlSeconds = $this->lifetimeSeconds();
        $ifAbsent = $this->atomic && $etag === null;
        $etag = $this->kask->set($key, $this->signer->sign($key, $data), $ttlSeconds, $ifMatch, $ifAbsent);
        $this->remember($id, $etag, $ttlSeconds);
        return true;
    }

    /** Renews an unchanged session. Does not restore a deleted one. */
    public function updateTimestamp(#[SensitiveParameter] string $id, #[SensitiveParameter] string $data): bool
    {
        $ttlSeconds = $this->lifetimeSeconds();
        $leftMs = $this->id === $id ? $this->expiresAtMs - Connection::nowMs() : 0;
        if ($data === '' || $leftMs > self::RENEW_BELOW * 1_000 * $ttlSeconds) {
            return true;
        }
        try {
            if ($this->id !== $id || $this->isCurrent) {
                $this->kask->touch($this->prefix . $id, $ttlSeconds);
                return true;
            }
            // Writes the session with a new signature. Reads it first, to keep a logout or a change since the last read.
            $this->load($id);
            return $this->value === null || $this->write($id, $this->value);
        } catch (KaskException) {
            // The session has not expired yet. PHP logs a warning.
            return false;
        }
    }

    public function destroy(#[SensitiveParameter] string $id): bool
    {
        return $this->delete($id);
    }

    public function close(): bool
    {
        $this->id = null;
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
        return ['prefix' => $this->prefix, 'atomic' => $this->atomic, 'ttlSeconds' => $this->ttlSeconds];
    }

    /** One read is enough between open() and read(). Long-running workers call neither open() nor close(). */
    private function refresh(#[SensitiveParameter] string $id): void
    {
        if (!$this->isStarting || $this->id !== $id) {
            $this->load($id);
        }
    }

    private function load(#[SensitiveParameter] string $id): void
    {
        $this->id = null;
        $key = $this->prefix . $id;
        $stored = $this->kask->get($key);
        $this->remember($id, $stored?->etag, $stored?->ttlSeconds ?? 0);
        if ($stored !== null) {
            [$this->value, $this->isCurrent] = $this->signer->verify($key, $stored->value) ?? [null, true];
        }
    }

    private function remember(#[SensitiveParameter] string $id, ?string $etag, int $ttlSeconds = 0): void
    {
        $this->id = $id;
        $this->etag = $etag;
        $this->value = null;
        $this->isCurrent = true;
        $this->expiresAtMs = Connection::nowMs() + 1_000 * $ttlSeconds;
    }

    private function delete(#[SensitiveParameter] string $id, ?string $ifMatch = null): bool
    {
        // A failed delete may have been applied.
        $this->id = null;
        $this->kask->delete($this->prefix . $id, $ifMatch);
        $this->remember($id, null);
        return true;
    }

    private function lifetimeSeconds(): int
    {
        return $this->ttlSeconds ?? (int) ini_get('session.gc_maxlifetime');
    }
}
