<?php

declare(strict_types=1);

namespace Kask;

use SensitiveParameter;

/** One of a user's sessions. */
final readonly class ListedSession
{
    /**
     * @param string $handle names the session for destroySessionOf(); it reveals neither the id nor the key
     * @param string $data as PHP or Laravel has serialized it, with a verified signature
     * @param int $ttlSeconds remaining TTL; 0 means no expiry
     */
    public function __construct(
        public string $handle,
        #[SensitiveParameter] public string $data,
        public int $ttlSeconds,
    ) {
    }

    /** Whether this is the session with that id, such as `session_id()`. */
    public function hasId(#[SensitiveParameter] string $id): bool
    {
        return hash_equals($this->handle, hash('sha256', hash('sha256', $id)));
    }

    /** @return array<string, string|int> without the data, for error pages and var_dump() */
    public function __debugInfo(): array
    {
        return ['handle' => $this->handle, 'ttlSeconds' => $this->ttlSeconds];
    }
}
