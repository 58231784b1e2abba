<?php

declare(strict_types=1);

namespace Kask;

/** Kask, its storage or the network is down or too slow, or other pages keep the session locked. The session may exist. */
final class KaskUnavailable extends KaskException
{
    /** @param bool $outcomeUnknown whether a write may have been applied */
    public function __construct(
        string $message,
        public readonly bool $outcomeUnknown,
        ?int $status = null,
        ?string $problem = null,
        ?int $retryAfterMs = null,
    ) {
        parent::__construct($message, $status, $problem, $retryAfterMs);
    }
}
