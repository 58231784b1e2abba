<?php

declare(strict_types=1);

namespace Kask;

use SensitiveParameter;

/** @internal The signed value of one session in Kask. A write, renewal or delete releases its lock. */
final class SignedSession
{
    /** Kask's metrics count these refusals. If no data is lost, they are not logged: each page could have one. */
    public const OVER_BUDGET = 'over_budget';
    /** An unchanged session gets the signature of a new secret when less than this share of its TTL is left. */
    private const SIGN_AGAIN_BELOW = 0.9;
    /** A session expires soon if less than this, and less than half its lifetime, is left. */
    private const SOON_SECONDS = 300;

    /** Whether the session existed when the page began to wait for the lock. Null if it has not waited. */
    public ?bool $existedAtArrival = null;
    /** Whether a renewal may need a write. */
    public bool $hasOldSignature = false;
    /** The TTL that was left when the session was last found. 0 means no expiry. */
    private int $ttlLeftSeconds = 0;

    public function __construct(
        private readonly KaskClient $kask,
        #[SensitiveParameter] private readonly string $key,
        private readonly Signer $signer,
        private readonly ?int $ttlSeconds,
        public readonly SessionLock $lock,
    ) {
    }

    /** Returns null if the session is absent or has no valid signature. */
    public function load(?int $timeoutMs = null): ?string
    {
        return $this->verify($this->kask->get($this->key, $timeoutMs));
    }

    /** @param bool $isNew whether the key cannot have a session yet, which saves Kask a read */
    public function lockAndLoad(bool $isNew = false): ?string
    {
        return $this->verify($this->lock->acquire($isNew, fn () => $this->existedAtArrival ??= $this->load() !== null));
    }

    /**
     * Returns false, and stores nothing, if the page has lost its lock.
     *
     * @param array<string, ?string> $ownerHeaders
     */
    public function store(#[SensitiveParameter] string $data, #[SensitiveParameter] array $ownerHeaders): bool
    {
        $value = $this->signer->sign($this->key, $data);
        return $this->lock->releaseWith(fn ($token) =>
            $this->kask->set($this->key, $value, $this->lifetimeSeconds(), $token, $ownerHeaders));
    }

    /**
     * Stores an empty session, and keeps the lock.
     *
     * @param array<string, ?string> $ownerHeaders
     */
    public function reserve(#[SensitiveParameter] array $ownerHeaders): void
    {
        $value = $this->signer->sign($this->key, '');
        $this->kask->set($this->key, $value, $this->lifetimeSeconds(), ownerHeaders: $ownerHeaders);
    }

    /**
     * Returns false if the session is absent.
     *
     * @param array<string, ?string> $ownerHeaders
     */
    public function renew(#[SensitiveParameter] array $ownerHeaders = []): bool
    {
        try {
            if (!$this->hasOldSignature) {
                return $this->lock->releaseWith(fn ($token) =>
                    $this->kask->touch($this->key, $this->lifetimeSeconds(), $token, $ownerHeaders));
            }
            // A new signature needs a write. Without a lock, a second read makes it unlikely to overwrite a change.
            [$ttlAtStartSeconds, $value] = [$this->ttlLeftSeconds, $this->load()];
            // Without this limit, servers that differ in their first secret would write the session on every page.
            if ($value !== null && $ttlAtStartSeconds <= self::SIGN_AGAIN_BELOW * $this->lifetimeSeconds()) {
                $this->store($value, $ownerHeaders);
            }
            return $value !== null;
        } catch (KaskRefused $refusal) {
            return $refusal->problem === self::OVER_BUDGET ? true : throw $refusal;
        }
    }

    public function delete(bool $final = false): void
    {
        $this->lock->releaseWith(fn ($token) => $this->kask->delete($this->key, $final, $token));
    }

    public function expiresSoon(): bool
    {
        return ($this->ttlLeftSeconds ?: INF) < min(self::SOON_SECONDS, $this->lifetimeSeconds() / 2);
    }

    private function lifetimeSeconds(): int
    {
        return $this->ttlSeconds ?? (int) ini_get('session.gc_maxlifetime');
    }

    private function verify(#[SensitiveParameter] ?StoredSession $stored): ?string
    {
        $verified = $stored === null ? null : $this->signer->verify($this->key, $stored->value);
        $this->ttlLeftSeconds = $verified === null ? $this->ttlLeftSeconds : $stored->ttlSeconds ?? 0;
        $this->hasOldSignature = !($verified[1] ?? true);
        return $verified[0] ?? null;
    }
}
