<?php

declare(strict_types=1);

namespace Kask;

use RuntimeException;
use SensitiveParameter;

/** @internal The copy of a session that a page works on. The page's changes are its differences from this copy. */
final class SessionCopy
{
    /** An empty session, as written by `php` and `php_binary`, and by `php_serialize`. */
    private const EMPTY = ['', 'a:0:{}'];

    /** The page's session at a write that has failed, and that may have taken effect. */
    private ?string $unconfirmed = null;
    private readonly ForkDetector $forkDetector;
    private bool $isForked = false;

    /**
     * @param ?string $base the session as the page has last read or saved it; null if there was none
     * @param ?int $expiresAtMs the earliest time at which the session can expire, as by Connection::nowMs()
     */
    public function __construct(
        #[SensitiveParameter] public readonly string $id,
        #[SensitiveParameter] public readonly ?string $base,
        private readonly ?int $expiresAtMs = null,
    ) {
        $this->forkDetector = new ForkDetector();
    }

    public static function isEmpty(#[SensitiveParameter] ?string $session): bool
    {
        return in_array($session ?? '', self::EMPTY, true);
    }

    public function isUnchangedIn(#[SensitiveParameter] string $mine): bool
    {
        return $this->base !== null && SessionFormat::areEqual($mine, $this->base) && $this->unconfirmed === null;
    }

    public function mayHaveExpired(): bool
    {
        return $this->expiresAtMs !== null && Connection::nowMs() >= $this->expiresAtMs;
    }

    /**
     * Returns the session to store under the same id, or null if another page has deleted or emptied it.
     *
     * @param ?string $theirs the stored session; null if there is none
     * @throws KaskNotStored if the changes cannot be merged
     */
    public function applyTo(#[SensitiveParameter] ?string $theirs, #[SensitiveParameter] string $mine): ?string
    {
        if ($theirs === $this->base || ($this->unconfirmed !== null && $theirs === $this->unconfirmed)) {
            return $mine;
        }
        if ($theirs === null || (self::isEmpty($theirs) && $this->hadData())) {
            return null;
        }
        return self::orRefuse(function () use ($theirs, $mine): ?string {
            $merge = new SessionMerge($this->base ?? '', $this->unconfirmed ?? $mine, $theirs);
            if ($merge->isFlushedByOthers()) {
                return null;
            }
            if ($this->unconfirmed === null) {
                return $merge->result(mayOverlap: $this->isForked());
            }
            // Completes the failed write first. The page may have taken back some of its changes since.
            return (new SessionMerge($this->unconfirmed, $mine, $merge->result(mayOverlap: true)))->result(false);
        });
    }

    /**
     * Returns the session to store under a new id. If another page has deleted the old session, only this page's
     * additions are left: they may be a login, while the rest would undo a logout.
     *
     * @param ?string $theirs the last state of the old session; null if there is none
     * @throws KaskNotStored if the changes cannot be merged
     */
    public function moveFrom(#[SensitiveParameter] ?string $theirs, #[SensitiveParameter] string $mine): string
    {
        if ($theirs === $this->base || (self::isEmpty($theirs) && self::isEmpty($this->base))) {
            return $mine;
        }
        return self::orRefuse(function () use ($theirs, $mine): string {
            $merge = new SessionMerge($this->base ?? '', $mine, $theirs ?? '');
            // The session after a logout must not inherit what other pages have added for the user.
            return $merge->isEmptiedByThisPage()
                ? $mine
                : $merge->result(mayOverlap: $this->unconfirmed !== null || $this->isForked());
        });
    }

    /**
     * Returns the last state of the old session for moveFrom(), if another page has moved that session to a new id.
     *
     * @throws KaskNotStored if the changes cannot be merged
     */
    public function survivorsIn(#[SensitiveParameter] string $moved, #[SensitiveParameter] string $mine): string
    {
        return self::orRefuse(fn (): string => (new SessionMerge($this->base ?? '', $mine, $moved))->survivors());
    }

    /** Records a write before it is sent. After a success, a new copy replaces this one. */
    public function beginWrite(#[SensitiveParameter] string $mine): void
    {
        $this->unconfirmed = $mine;
    }

    /** Symfony also empties a session by showing its last flash message, which is no logout. */
    private function hadData(): bool
    {
        $base = $this->base ?? '';
        try {
            return !self::isEmpty($base) && (new SessionMerge($base, $base, ''))->hadData();
        } catch (RuntimeException) {
            return true;
        }
    }

    /** After a fork, each process stores the changes from before the fork. */
    private function isForked(): bool
    {
        return $this->isForked = $this->isForked || $this->forkDetector->hasForked();
    }

    /**
     * @template T
     * @param callable(): T $merge
     * @return T
     */
    private static function orRefuse(#[SensitiveParameter] callable $merge): mixed
    {
        try {
            return $merge();
        } catch (RuntimeException) {
            // The cause is left out, because its trace has parts of the session.
            throw new KaskNotStored(
                'Another request has changed the session meanwhile, and its format does not allow a merge. Use the '
                . 'session.serialize_handler php or php_serialize, and __serialize() instead of Serializable',
            );
        }
    }
}
