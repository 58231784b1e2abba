<?php

declare(strict_types=1);

namespace Kask;

use SensitiveParameter;

/**
 * @internal Remembers what a page has read, and stores only the page's changes. See
 * docs/change/decisions/0034-php-sessions-are-merged.md.
 */
final class SessionSaver
{
    /** A page can read several sessions, and a worker of Laravel Octane keeps its handler for many pages. */
    private const MAX_COPIES = 8;

    /** @var array<array-key, SessionCopy> by id, the oldest first */
    private array $copies = [];
    /** An id that PHP has just created, so that no other page can have stored a session under it. */
    private ?string $unusedId = null;
    /** The copy of the page's own session, which it may move to a new id. */
    private ?SessionCopy $movable = null;
    /** @var ?array{?string} the last state of that session, if the page has deleted it in order to move it */
    private ?array $beforeDelete = null;

    public function __construct(private readonly SignedStore $store)
    {
    }

    /**
     * Records the session that the store has just loaded for a page.
     *
     * @param ?string $session null if there is none
     * @param bool $isMovable whether it is the page's own session, whose id the page may change
     */
    public function begin(
        #[SensitiveParameter] string $id,
        #[SensitiveParameter] ?string $session,
        bool $isUnused,
        bool $isMovable,
    ): void {
        $ttlSeconds = $session === null ? 0 : $this->store->lastTtlSeconds;
        // Kask rounds the TTL to seconds.
        $expiresAtMs = $ttlSeconds === 0 ? null : Connection::nowMs() + 1_000 * ($ttlSeconds - 1);
        $copy = $this->remember(new SessionCopy($id, $session, $expiresAtMs));
        if ($isMovable) {
            $this->movable = $copy;
            $this->beforeDelete = null;
            $this->unusedId = $isUnused ? $id : null;
        }
    }

    public function hasCopy(#[SensitiveParameter] string $id): bool
    {
        return isset($this->copies[$id]);
    }

    /**
     * Stores the page's changes to its copy, unless another page has deleted or emptied the session.
     *
     * @param bool $isClosedAtLogout whether a logout closes the key, so that storing an absent session cannot undo one
     */
    public function save(
        #[SensitiveParameter] string $id,
        #[SensitiveParameter] string $mine,
        bool $isClosedAtLogout,
    ): void {
        $copy = $this->copies[$id];
        if ($copy->isUnchangedIn($mine) && $this->renew($id)) {
            return;
        }
        $isUnused = $this->unusedId === $id;
        $this->unusedId = $isUnused ? null : $this->unusedId;
        $theirs = $isUnused ? null : $this->store->load($id);
        $hasExpired = $theirs === null && $isClosedAtLogout && $copy->mayHaveExpired();
        $merged = $hasExpired ? $mine : $copy->applyTo($theirs, $mine);
        if ($merged === null) {
            return;
        }
        $copy->beginWrite($mine);
        $this->store->store($id, $merged);
        if (!$isUnused && $copy->base === null && $theirs === null) {
            $this->assertStored($id);
        }
        $saved = $this->remember(new SessionCopy($id, $mine));
        if ($this->movable === $copy) {
            // After a logout by emptying, a new id must not inherit what other pages have added for the user.
            $this->movable = SessionCopy::isEmpty($mine) ? null : $saved;
        }
    }

    /** @param bool $isMoving whether the page goes on with its copy under a new id */
    public function beforeDelete(#[SensitiveParameter] string $id, bool $isMoving): void
    {
        if ($this->movable?->id === $id) {
            if ($isMoving) {
                $this->beforeDelete = [$this->unusedId === $id ? null : $this->store->load($id)];
            } else {
                $this->movable = null;
            }
        }
        unset($this->copies[$id]);
    }

    /**
     * Stores a session of which the page has no copy.
     *
     * @param bool $isMoved whether it is the page's own session under a new id
     */
    public function saveUnread(
        #[SensitiveParameter] string $id,
        #[SensitiveParameter] string $mine,
        bool $isMoved,
    ): void {
        $old = $isMoved ? $this->movable : null;
        $merged = $mine;
        if ($old !== null && $old->id !== $this->unusedId) {
            [$theirs] = $this->beforeDelete ?? [$this->store->load($old->id)];
            $moved = $theirs === null && !SessionCopy::isEmpty($old->base) ? $this->store->loadMoved($old->id) : null;
            $merged = $old->moveFrom($moved === null ? $theirs : $old->survivorsIn($moved, $mine), $mine);
        }
        $this->store->store($id, $merged);
        if ($old !== null && !SessionCopy::isEmpty($this->beforeDelete[0] ?? null) && !SessionCopy::isEmpty($merged)) {
            $this->recordMove($old->id, $id);
        }
        $saved = $this->remember(new SessionCopy($id, $mine));
        if ($isMoved) {
            $this->movable = $saved;
            $this->beforeDelete = null;
        }
    }

    /** Without the record, an overlapping page that changes the id too would take this page's delete for a logout. */
    private function recordMove(#[SensitiveParameter] string $oldId, #[SensitiveParameter] string $id): void
    {
        try {
            $this->store->recordMove($oldId, $id);
        } catch (KaskException $failure) {
            // The page's own session is stored, so its login must not fail.
            error_log("Failed to record the new id of a session: {$failure->getMessage()}");
        }
    }

    /** Returns false if the session is absent. */
    private function renew(#[SensitiveParameter] string $id): bool
    {
        try {
            return $this->store->renew($id);
        } catch (KaskRefused $refusal) {
            return $refusal->problem === SignedStore::OVER_BUDGET ? true : throw $refusal;
        }
    }

    /** Kask confirms a write to a closed key, and an id that PHP has not just created may belong to one. */
    private function assertStored(#[SensitiveParameter] string $id): void
    {
        if ($this->store->load($id) === null) {
            throw new KaskNotStored(
                'The session is not stored, because a final logout has closed the key of its id. Give the session a '
                . 'new id, or turn on session.use_strict_mode',
            );
        }
    }

    private function remember(SessionCopy $copy): SessionCopy
    {
        unset($this->copies[$copy->id]);
        $this->copies = array_slice($this->copies, 1 - self::MAX_COPIES, preserve_keys: true);
        return $this->copies[$copy->id] = $copy;
    }
}
