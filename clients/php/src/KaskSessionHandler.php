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
    /** Limits the memory of a long-running worker to a few megabytes. */
    private const MAX_FOUND = 10_000;

    private readonly Signer $signer;

    /**
     * The sessions that were read or written, the latest last. They are written only if they still exist.
     * close() does not clear the list: a worker can use other sessions between a read and its write.
     *
     * @var array<string, array{expiresAtMs: int, isCurrent: bool}> isCurrent: whether the first secret signed it
     */
    private array $found = [];
    /** The id that validateId() has accepted for the next read(). */
    private ?string $validatedId = null;
    /** The id that create_sid() or read() has last seen without a session. */
    private ?string $absentId = null;

    /** Between open() and read(). */
    private bool $isStarting = false;
    private ?KaskException $failure = null;

    /**
     * @param string $prefix prefix of the keys, different for each application
     * @param string|list<string|Signature> $secret signs the sessions; one without a valid signature counts as absent.
     *     In a list, the first secret signs and all are accepted; Signature::None stands for sessions without a signature
     * @param ?int $ttlSeconds defaults to `session.gc_maxlifetime`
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
        $this->failure = null;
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
        try {
            $this->validatedId = $this->load($id) === null ? null : $id;
            return $this->validatedId !== null;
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
        $value = $this->load($id);
        $this->absentId = $value === null ? $id : null;
        // The application starts a new session under this id, unless a logout came after validateId().
        if ($value === null && $this->isStarting && $this->validatedId !== $id) {
            unset($this->found[$id]);
        }
        $this->validatedId = null;
        $this->isStarting = false;
        return $value ?? '';
    }

    /** Drops the write if the session was read or written before, and has ended since. */
    public function write(#[SensitiveParameter] string $id, #[SensitiveParameter] string $data): bool
    {
        if (in_array($data, self::EMPTY, true)) {
            // Kask does not store empty values.
            return $this->absentId === $id || $this->destroy($id);
        }
        // Even a failed write may create the session.
        $this->absentId = null;
        $key = $this->prefix . $id;
        $ttlSeconds = $this->lifetimeSeconds();
        if ($this->kask->set($key, $this->signer->sign($key, $data), $ttlSeconds, ifExists: isset($this->found[$id]))) {
            $this->remember($id, $ttlSeconds, isCurrent: true);
        } else {
            // Not a PHP warning: frameworks convert those to exceptions.
            error_log('Kask: dropped a write, because the session was deleted or has expired');
        }
        return true;
    }

    /** Renews an unchanged session. Does not restore a deleted one. */
    public function updateTimestamp(#[SensitiveParameter] string $id, #[SensitiveParameter] string $data): bool
    {
        $ttlSeconds = $this->lifetimeSeconds();
        $found = $this->found[$id] ?? null;
        $leftMs = $found === null ? 0 : $found['expiresAtMs'] - Connection::nowMs();
        if ($data === '' || $leftMs > self::RENEW_BELOW * 1_000 * $ttlSeconds) {
            return true;
        }
        try {
            if ($found === null || $found['isCurrent']) {
                $this->kask->touch($this->prefix . $id, $ttlSeconds);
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

    /** Throws if Kask does not confirm the delete. */
    public function destroy(#[SensitiveParameter] string $id): bool
    {
        $this->kask->delete($this->prefix . $id);
        return true;
    }

    public function close(): bool
    {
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
        $this->remember($id, $stored->ttlSeconds, $isCurrent);
        return $value;
    }

    private function remember(#[SensitiveParameter] string $id, int $ttlSeconds, bool $isCurrent): void
    {
        unset($this->found[$id]);
        $this->found[$id] = ['expiresAtMs' => Connection::nowMs() + 1_000 * $ttlSeconds, 'isCurrent' => $isCurrent];
        if (count($this->found) > self::MAX_FOUND) {
            unset($this->found[array_key_first($this->found)]);
        }
    }

    private function lifetimeSeconds(): int
    {
        return $this->ttlSeconds ?? (int) ini_get('session.gc_maxlifetime');
    }
}
