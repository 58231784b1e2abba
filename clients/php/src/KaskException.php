<?php

declare(strict_types=1);

namespace Kask;

use RuntimeException;

/** Base class of all errors. Messages contain neither keys nor values. */
abstract class KaskException extends RuntimeException
{
    /**
     * @param ?int $status HTTP status, if there was a response
     * @param ?string $problem last part of the problem type (RFC 9457), such as `over_budget`
     * @param ?int $retryAfterMs time after which Kask asks for the next attempt
     */
    public function __construct(
        string $message,
        public readonly ?int $status = null,
        public readonly ?string $problem = null,
        public readonly ?int $retryAfterMs = null,
    ) {
        parent::__construct($message);
    }
}
