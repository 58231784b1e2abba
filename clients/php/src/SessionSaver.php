<?php

declare(strict_types=1);

namespace Kask;

use SensitiveParameter;

/** @internal Stores a page's copy of a session whole, unless that would undo a logout. */
final readonly class SessionSaver
{
    public function __construct(private SignedStore $store)
    {
    }

    public function save(SessionCopy $copy, #[SensitiveParameter] string $data): void
    {
        if ($data === $copy->base && !$copy->isUnconfirmed && $this->renew($copy->id)) {
            return;
        }
        $mayBeClosed = $copy->base === null && !$copy->isUnused;
        if (!$copy->isUnused) {
            $copy->compareWith($this->store->load($copy->id));
        }
        if ($copy->isLoggedOut) {
            return;
        }
        $copy->isUnused = false;
        $copy->isUnconfirmed = true;
        $this->store->store($copy->id, $data);
        $copy->recordWrite($data);
        if ($mayBeClosed) {
            $this->assertStored($copy->id);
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
}
