<?php

declare(strict_types=1);

namespace Kask;

/**
 * @internal Finds the parts of a page's copy that are still valid after another page has moved the session to a new id.
 * The result has nothing of the moved session: an attacker who has planted the old id must not inherit a login.
 */
final class Survivors
{
    /** @var array<string, ?SessionNode> ends the recursion in cycles */
    private array $results = [];

    /**
     * Returns `base` without the values that the other page has removed or changed, because either may be a logout. A
     * value that both pages have changed stays, so that this page's change wins. Returns null if nothing is left.
     */
    private function of(SessionNode $base, ?SessionNode $mine, ?SessionNode $moved): ?SessionNode
    {
        if ($moved === null) {
            return null;
        }
        if ($moved->equals($base)) {
            return $base;
        }
        if (!$base->hasEntries()) {
            return $base->equals($mine) ? null : $base;
        }
        if ($moved->head !== $base->head) {
            return null;
        }
        $id = implode(' ', array_map(spl_object_id(...), [$base, $mine ?? $base, $moved]));
        if (!array_key_exists($id, $this->results)) {
            $this->results[$id] = $base;
            $this->results[$id] = $this->ofEntries($base, $mine, $moved);
        }
        return $this->results[$id];
    }

    /** Like of(), for an array, an object or a whole session. */
    public function ofEntries(SessionNode $base, ?SessionNode $mine, SessionNode $moved): ?SessionNode
    {
        $left = new SessionNode();
        foreach ($base->entries as $key => $entry) {
            $survivor = $this->of($entry, $mine?->entries[$key] ?? null, $moved->entries[$key] ?? null);
            if ($survivor !== null) {
                $left->entries[$key] = $survivor;
            }
        }
        if ($left->entries === $base->entries) {
            return $base;
        }
        // An object without some of its properties would break its class.
        return $base->isArray() ? $left : null;
    }
}
