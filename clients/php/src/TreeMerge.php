<?php

declare(strict_types=1);

namespace Kask;

/**
 * @internal A three-way merge of parsed sessions. `base` is what this page has read, `mine` what it wants to store, and
 * `theirs` what other pages have stored meanwhile.
 */
final class TreeMerge
{
    /** Symfony leaves this entry out while it is empty, so its absence removes only the attributes that were in it. */
    public const ATTRIBUTES = '_sf2_attributes';
    /** Symfony's flash messages and Laravel's names of flashed entries: queues, which are left out while empty. */
    private const FLASHES = ['_symfony_flashes', '_flash'];
    private const ARRAY_OBJECT = 'O:11:"ArrayObject":';

    /** @var array<int, SessionNode> the merged value for each original, by spl_object_id() */
    public array $replacements = [];
    /** @var array<string, SessionNode> ends the recursion in cycles */
    private array $results = [];
    private readonly SessionNode $empty;

    /**
     * @param bool $hasReferences whether a value occurs in several places of one of the sessions
     * @param bool $mayOverlap whether `theirs` may contain this page's own additions
     */
    public function __construct(private readonly bool $hasReferences, private readonly bool $mayOverlap)
    {
        $this->empty = new SessionNode();
    }

    public function session(SessionNode $base, SessionNode $mine, SessionNode $theirs): SessionNode
    {
        $merged = new SessionNode();
        foreach (self::keysOf($base->entries, $mine->entries, $theirs->entries) as $key) {
            $versions = [$base->entries[$key] ?? null, $mine->entries[$key] ?? null, $theirs->entries[$key] ?? null];
            $entry = match (true) {
                $key === self::ATTRIBUTES => $this->bag(...$versions, isFlashes: false),
                in_array($key, self::FLASHES, true) => $this->bag(...$versions, isFlashes: true),
                // The response of a Laravel page has its CSRF token, even if the old session is gone.
                $key === '_token' && isset($mine->entries['_flash']) => $this->entry(...$versions) ?? $versions[1],
                default => $this->entry(...$versions),
            };
            if ($entry !== null) {
                $merged->entries[$key] = $entry;
            }
        }
        return $merged;
    }

    /** Null stands for an absent entry. A removal wins over a change, because it may be a logout. */
    private function entry(?SessionNode $base, ?SessionNode $mine, ?SessionNode $theirs): ?SessionNode
    {
        if ($mine === null || $theirs === null) {
            return $base === null ? $mine ?? $theirs : null;
        }
        return $this->value($base, $mine, $theirs);
    }

    /** Merges an array of a framework, for which absent and empty mean the same. */
    private function bag(?SessionNode $base, ?SessionNode $mine, ?SessionNode $theirs, bool $isFlashes): ?SessionNode
    {
        [$from, $my, $their] = [$base ?? $this->empty, $mine ?? $this->empty, $theirs ?? $this->empty];
        if (!$from->isArray() || !$my->isArray() || !$their->isArray()) {
            return $this->entry($base, $mine, $theirs);
        }
        $merged = new SessionNode();
        $merged->entries = $this->entries($from, $my, $their, $isFlashes);
        return $merged->entries === [] && ($mine === null || $theirs === null) ? null : $merged;
    }

    private function value(?SessionNode $base, SessionNode $mine, SessionNode $theirs): SessionNode
    {
        $isEdit = $mine->hasEntries() && $mine->head === $base?->head;
        $isEditedByBoth = $isEdit && $theirs->head === $mine->head;
        // With references, the merge has to visit unchanged values too: the other page may refer to them.
        if (!$isEditedByBoth || !$this->hasReferences || self::isDate($mine)) {
            if ($mine->equals($base) || $theirs->equals($base)) {
                return $mine->equals($base) ? $theirs : $mine;
            }
        }
        if ($isEdit && !$isEditedByBoth) {
            // The other page has replaced the value in which this page has changed an entry, as with `user = null`.
            return $theirs;
        }
        $isNewArray = $mine->isArray() && $theirs->isArray() && !$isEdit && !$mine->equals($theirs);
        if (($isEditedByBoth && !self::isDate($mine)) || $isNewArray) {
            return $this->combine($isEdit ? $base ?? $this->empty : $this->empty, $mine, $theirs);
        }
        return $mine;
    }

    private function combine(SessionNode $base, SessionNode $mine, SessionNode $theirs): SessionNode
    {
        $id = implode(' ', array_map(spl_object_id(...), [$base, $mine, $theirs]));
        if (isset($this->results[$id])) {
            return $this->results[$id];
        }
        $merged = $this->results[$id] = new SessionNode($mine->head);
        $merged->referenceType = $mine->referenceType ?? $theirs->referenceType;
        if ($this->hasReferences) {
            $this->replacements[spl_object_id($mine)] ??= $merged;
            $this->replacements[spl_object_id($theirs)] ??= $merged;
        }
        $merged->entries = !$mine->isArray() && isset($base->entries[0])
            ? $this->fields($base, $mine, $theirs)
            : $this->entries($base, $mine, $theirs, false);
        return $merged;
    }

    /** @return array<array-key, SessionNode> */
    private function entries(SessionNode $base, SessionNode $mine, SessionNode $theirs, bool $isFlashes): array
    {
        $myEntries = $mine->entries;
        if ($mine->isArray()) {
            // Pages that create the same array may both have given it the same initial items.
            $mayOverlap = $this->mayOverlap || $base === $this->empty;
            $lists = new ListMerge($base->entries, $myEntries, $theirs->entries, $mayOverlap);
            $list = $lists->byOrder($this->value(...), $isFlashes);
            if ($list !== null) {
                return $list;
            }
            $myEntries = $lists->mineWithFreeKeys();
        }
        $merged = [];
        foreach (self::keysOf($base->entries, $myEntries, $theirs->entries) as $key) {
            $versions = [$base->entries[$key] ?? null, $myEntries[$key] ?? null, $theirs->entries[$key] ?? null];
            $merged[$key] = $isFlashes ? $this->bag(...$versions, isFlashes: true) : $this->entry(...$versions);
        }
        return array_filter($merged);
    }

    /**
     * Merges an object whose __serialize() returns a list. Only its class knows what the positions mean, so neither
     * that list nor a list directly in it gets items of both pages. The array in an ArrayObject is an ordinary one.
     *
     * @return array<array-key, SessionNode>
     */
    private function fields(SessionNode $base, SessionNode $mine, SessionNode $theirs): array
    {
        $keys = array_keys($base->entries);
        if (array_keys($mine->entries) !== $keys || array_keys($theirs->entries) !== $keys) {
            return $mine->equals($base) ? $theirs->entries : $mine->entries;
        }
        $merged = [];
        foreach ($base->entries as $key => $field) {
            [$my, $their] = [$mine->entries[$key], $theirs->entries[$key]];
            $isWhole = $mine->head !== self::ARRAY_OBJECT
                && isset($my->entries[0]) && !$my->equals($field) && !$their->equals($field);
            $merged[$key] = $isWhole ? $my : $this->value($field, $my, $their);
        }
        return $merged;
    }

    /**
     * Returns the keys of both pages in the stored order, unless only this page has changed the order.
     *
     * @param array<array-key, SessionNode> $base
     * @param array<array-key, SessionNode> $mine
     * @param array<array-key, SessionNode> $theirs
     * @return list<array-key>
     */
    private static function keysOf(array $base, array $mine, array $theirs): array
    {
        $kept = array_keys(array_intersect_key($base, $mine));
        $hasKeptOrder = array_slice(array_keys($mine), 0, count($kept)) === $kept;
        return array_keys($hasKeptOrder ? $theirs + $mine : $mine + $theirs);
    }

    /** PHP cannot restore a date or a time zone whose properties contradict each other. */
    private static function isDate(SessionNode $node): bool
    {
        return !$node->isArray() && isset($node->entries['timezone_type']);
    }
}
