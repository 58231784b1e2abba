<?php

declare(strict_types=1);

namespace Kask;

use SensitiveParameter;

/** @internal The copy of a session that a page works on, and what the page knows about the stored session. */
final class SessionCopy
{
    /** An empty session, as written by `php` and `php_binary`, `php_serialize`, `igbinary` and `msgpack`. */
    private const EMPTY = ['', 'a:0:{}', "\0\0\0\2\x14\0", "\x90"];

    /** Whether a write has failed, and may have taken effect. */
    public bool $isUnconfirmed = false;
    /** Whether another request has deleted or emptied the session. Storing the copy would undo a logout. */
    public bool $isLoggedOut = false;

    /**
     * @param ?string $base the session as the page has last read or saved it; null if there was none
     * @param bool $isUnused whether PHP has just created the id, so that no other page has stored a session under it
     * @param bool $isClosedAtLogout whether a logout closes the key
     * @param ?int $expiresAtMs the earliest time at which the session can expire, as by Connection::nowMs()
     */
    public function __construct(
        #[SensitiveParameter] public readonly string $id,
        #[SensitiveParameter] public ?string $base,
        public bool $isUnused = false,
        public readonly bool $isClosedAtLogout = false,
        private ?int $expiresAtMs = null,
    ) {
    }

    public static function isEmpty(#[SensitiveParameter] ?string $session): bool
    {
        return in_array($session ?? '', self::EMPTY, true);
    }

    /** @param ?string $stored the session that is stored now; null if there is none */
    public function compareWith(#[SensitiveParameter] ?string $stored): void
    {
        // Storing an expired session cannot undo a logout that has closed the key.
        $hasExpired = $stored === null && $this->isClosedAtLogout
            && Connection::nowMs() >= ($this->expiresAtMs ?? PHP_INT_MAX);
        $isDeleted = $stored === null && $this->base !== null && !$hasExpired;
        $isEmptied = $stored !== null && self::isEmpty($stored) && !self::isEmpty($this->base);
        $this->isLoggedOut = $this->isLoggedOut || $isDeleted || $isEmptied;
    }

    public function recordWrite(#[SensitiveParameter] string $data): void
    {
        $this->base = $data;
        $this->isUnconfirmed = false;
        $this->expiresAtMs = null;
    }
}
