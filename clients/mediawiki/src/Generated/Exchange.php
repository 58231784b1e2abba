<?php

// Do not edit: scripts/copy-php-transport.ts generates this file from clients/php/src/Exchange.php.

declare(strict_types=1);

namespace MediaWiki\Extension\Kask\Generated;

/** @internal The outcome of one request: a response, or the reason why there is none. */
final class Exchange
{
    /**
     * @param bool $wasSent false only if the server cannot have received the request
     * @param float $seconds how long curl has taken
     * @param int $status 0 without a response
     * @param array<string, string> $headers with names in lower case
     * @param string $error why there is no response; it contains no session key
     * @param int $curlError the code of that error, or CURLE_OK if curl has not run
     */
    public function __construct(
        public readonly bool $wasSent,
        public readonly float $seconds = 0.0,
        public readonly int $status = 0,
        public readonly array $headers = [],
        public readonly string $body = '',
        public readonly string $error = '',
        public readonly int $curlError = CURLE_OK,
    ) {
    }
}
