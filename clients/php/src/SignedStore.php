<?php

declare(strict_types=1);

namespace Kask;

use SensitiveParameter;

/** @internal The signed sessions of an application in Kask, by their ids. */
final class SignedStore
{
    /** Kask's metrics count these refusals. If no data is lost, they are not logged: each page could have one. */
    public const OVER_BUDGET = 'over_budget';
    /** An unchanged session gets the signature of a new secret when less than this share of its TTL is left. */
    private const SIGN_AGAIN_BELOW = 0.9;

    /** The TTL that was left of the session that load() has last returned. 0 means no expiry. */
    public int $lastTtlSeconds = 0;
    /** The id of that session, unless the first secret has signed it. */
    private ?string $idWithOldSignature = null;

    public function __construct(
        private readonly KaskClient $kask,
        private readonly string $prefix,
        private readonly Signer $signer,
        private readonly ?int $ttlSeconds,
    ) {
    }

    /** Returns null if the session is absent or has no valid signature. */
    public function load(#[SensitiveParameter] string $id): ?string
    {
        $key = $this->keyOf($id);
        $stored = $this->kask->get($key);
        $verified = $stored === null ? null : $this->signer->verify($key, $stored->value);
        if ($stored === null || $verified === null) {
            return null;
        }
        [$value, $isCurrent] = $verified;
        $this->lastTtlSeconds = $stored->ttlSeconds;
        $this->idWithOldSignature = $isCurrent ? null : $id;
        return $value;
    }

    public function store(#[SensitiveParameter] string $id, #[SensitiveParameter] string $data): void
    {
        $key = $this->keyOf($id);
        $this->kask->set($key, $this->signer->sign($key, $data), $this->lifetimeSeconds());
    }

    /** Returns false if the session is absent. */
    public function renew(#[SensitiveParameter] string $id): bool
    {
        if ($this->idWithOldSignature !== $id) {
            return $this->kask->touch($this->keyOf($id), $this->lifetimeSeconds());
        }
        // A new signature needs a write, which can overwrite a concurrent change. A second read makes that unlikely.
        $value = $this->load($id);
        // Without this limit, servers that differ in their first secret would write the session on every page.
        if ($value !== null && $this->lastTtlSeconds <= self::SIGN_AGAIN_BELOW * $this->lifetimeSeconds()) {
            $this->store($id, $value);
        }
        return $value !== null;
    }

    public function delete(#[SensitiveParameter] string $id, bool $final = false): void
    {
        $this->kask->delete($this->keyOf($id), $final);
    }

    public function lifetimeSeconds(): int
    {
        return $this->ttlSeconds ?? (int) ini_get('session.gc_maxlifetime');
    }

    /**
     * Returns the key of a session in Kask. The id is the user's cookie, and must not be in the URL, which proxies and
     * error trackers log. The hash has no secret, so that a change of the secret moves no session.
     */
    private function keyOf(#[SensitiveParameter] string $id): string
    {
        return $this->prefix . hash('sha256', $id);
    }
}
