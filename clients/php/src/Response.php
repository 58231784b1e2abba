<?php

declare(strict_types=1);

namespace Kask;

/** @internal A response of Kask. */
final readonly class Response
{
    /** Distinguishes an absent session from the other 404 responses, which are about paths. */
    private const ABSENT = 'The value you requested was not found';

    /** @param array<string, string> $headers with names in lower case */
    public function __construct(
        public int $status,
        private array $headers,
        public string $body,
    ) {
    }

    /** The last part of the problem type (RFC 9457), such as `not_found`. */
    public function problem(): ?string
    {
        $type = $this->member('type');
        return is_string($type) && preg_match('~/Kask/errors/(\w+)$~D', $type, $name) ? $name[1] : null;
    }

    public function isValue(): bool
    {
        return ($this->headers['content-type'] ?? '') === 'application/octet-stream';
    }

    /** Whether Kask, and not a proxy, says that the session does not exist. */
    public function isAbsence(): bool
    {
        return $this->status === 404 && $this->problem() === 'not_found' && $this->member('detail') === self::ABSENT;
    }

    public function ttlSeconds(): int
    {
        $seconds = $this->headers['kask-ttl'] ?? '';
        if (preg_match('/^\d{1,9}$/D', $seconds)) {
            return (int) $seconds;
        }
        throw new KaskProtocolError('The response has no kask-ttl: Kask is too old, or a proxy removes headers', $this->status);
    }

    public function retryAfterMs(): ?int
    {
        $seconds = $this->headers['retry-after'] ?? '';
        return preg_match('/^\d{1,9}$/D', $seconds) ? 1_000 * (int) $seconds : null;
    }

    private function member(string $name): mixed
    {
        return json_decode($this->body, true)[$name] ?? null;
    }
}
