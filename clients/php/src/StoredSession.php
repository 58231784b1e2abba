<?php

declare(strict_types=1);

namespace Kask;

use SensitiveParameter;

/** A session in Kask. */
final readonly class StoredSession
{
    /** @param int $ttlSeconds remaining TTL; 0 means no expiry */
    public function __construct(
        #[SensitiveParameter] public string $value,
        public int $ttlSeconds,
    ) {
    }

    /** Hides the value in error pages and var_dump(). */
    public function __debugInfo(): array
    {
        return ['ttlSeconds' => $this->ttlSeconds];
    }
}
