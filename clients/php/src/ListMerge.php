<?php

declare(strict_types=1);

namespace Kask;

use Closure;

/**
 * @internal Merges the changes of two pages to an array with integer keys. PHP has one type for lists and maps, so
 * the keys have to show which one it is.
 */
final readonly class ListMerge
{
    /**
     * @param array<array-key, SessionNode> $base
     * @param array<array-key, SessionNode> $mine
     * @param array<array-key, SessionNode> $theirs
     * @param bool $mayOverlap whether an item that both have added is the same item, and not a second one
     */
    public function __construct(
        private array $base,
        private array $mine,
        private array $theirs,
        private bool $mayOverlap,
    ) {
    }

    /**
     * Merges the arrays by the order of their items.
     *
     * @param Closure(SessionNode, SessionNode, SessionNode): SessionNode $mergeItem takes base, mine and theirs
     * @param bool $isQueue whether the array is known to be a list whose items are only added and removed
     * @return ?list<SessionNode> null if the keys identify the entries
     */
    public function byOrder(Closure $mergeItem, bool $isQueue): ?array
    {
        $areLists = [array_is_list($this->mine), array_is_list($this->theirs)];
        $names = array_filter(array_keys($this->base + $this->mine + $this->theirs), is_string(...));
        if ($names !== [] || (!$isQueue && $areLists === [false, false])) {
            return null;
        }
        $base = array_values($this->base);
        $mine = new ListChange($base, array_values($this->mine), !$isQueue);
        $theirs = new ListChange($base, array_values($this->theirs), !$isQueue);
        // unset() leaves a gap in the keys. They stay valid unless the other page has renumbered the items.
        if (!$isQueue && $areLists !== [true, true] && !$this->renumbers($areLists[0] ? $mine : $theirs)) {
            return null;
        }
        $isSameLength = count($mine->after) === count($base) && count($theirs->after) === count($base);
        if ($mine->isReplacement && $theirs->isReplacement && !$isSameLength) {
            return $mine->after;
        }
        $kept = [];
        foreach ($base as $position => $item) {
            [$myItem, $theirItem] = [$mine->itemFrom($position), $theirs->itemFrom($position)];
            $remaining = $myItem ?? $theirItem;
            if ($myItem !== null && $theirItem !== null) {
                $kept[$position] = match (true) {
                    $myItem->hasOtherIdThan($item) => $myItem,
                    $theirItem->hasOtherIdThan($item) => $theirItem,
                    default => $mergeItem($item, $myItem, $theirItem),
                };
            } elseif ($remaining !== null && $remaining->isUnrelatedTo($item)) {
                // Both pages have removed the item, and one has put another in its place.
                $kept[$position] = $remaining;
            }
        }
        return $mine->isReordered() ? $this->arrange($kept, $mine, $theirs) : $this->arrange($kept, $theirs, $mine);
    }

    /**
     * Returns this page's entries for a merge by keys. If both pages have appended with `[]`, they have used the same
     * keys, so this page's items get the following ones.
     *
     * @return array<array-key, SessionNode>
     */
    public function mineWithFreeKeys(): array
    {
        $next = min(self::lastIndexOf($this->base), PHP_INT_MAX - 1) + 1;
        $mine = array_filter(array_diff_key($this->mine, $this->base), is_int(...), ARRAY_FILTER_USE_KEY);
        $theirs = array_diff_key($this->theirs, $this->base);
        if (!isset($mine[$next], $theirs[$next]) || !$this->isAppended($mine, $next)) {
            return $this->mine;
        }
        $entries = array_diff_key($this->mine, $mine);
        $index = self::lastIndexOf($this->theirs);
        foreach ($this->withoutOverlap($mine, $theirs) as $item) {
            $entries[++$index] = $item;
        }
        return $entries;
    }

    /** @param array<array-key, SessionNode> $added this page's new entries with integer keys */
    private function isAppended(array $added, int $next): bool
    {
        // Without the key 0, the keys may be ids, as in a cart with a quantity for each product. A new key would
        // then add a product that no page has chosen.
        $mayBeIds = $next > 0 && !isset($this->base[0]);
        if ($mayBeIds && ($added[$next]->isNumber() || $added[$next]->equals($this->theirs[$next]))) {
            return false;
        }
        return array_keys($added) === range($next, $next + count($added) - 1);
    }

    private function renumbers(ListChange $change): bool
    {
        $keys = array_keys($this->base);
        foreach ($change->origins as $to => $from) {
            if ($keys[$from] !== $to) {
                return true;
            }
        }
        return false;
    }

    /**
     * Orders the items as one page has them, and inserts the additions of the other behind their predecessors.
     *
     * @param array<int, SessionNode> $kept the merged items, by their position in the base
     * @return list<SessionNode>
     */
    private function arrange(array $kept, ListChange $leading, ListChange $other): array
    {
        $additions = $this->withoutOverlap($other->additions(), $leading->additions());
        $behind = [];
        $waiting = [];
        $predecessor = -1;
        foreach (array_keys($other->after) as $position) {
            $origin = $other->origins[$position] ?? null;
            if (isset($additions[$position])) {
                $waiting[] = $additions[$position];
            } elseif ($origin !== null) {
                $behind[$predecessor][] = $waiting;
                $waiting = [];
                $predecessor = isset($leading->targets[$origin]) ? $origin : $predecessor;
            }
        }
        $runs = $behind[-1] ?? [];
        foreach ($leading->after as $position => $item) {
            $origin = $leading->origins[$position] ?? null;
            if ($origin === null) {
                $runs[] = [$item];
            } else {
                array_push($runs, isset($kept[$origin]) ? [$kept[$origin]] : [], ...$behind[$origin] ?? []);
            }
        }
        array_push($runs, array_values(array_diff_key($kept, $leading->targets)), $waiting);
        return array_values(array_merge(...$runs));
    }

    /**
     * @template K of array-key
     * @param array<K, SessionNode> $added
     * @param array<array-key, SessionNode> $addedByOther
     * @return array<K, SessionNode>
     */
    private function withoutOverlap(array $added, array $addedByOther): array
    {
        $others = array_column($addedByOther, 'fingerprint');
        // Pages that fill an empty list with the same items have assigned the same value, as to a cache.
        $isSameValue = $this->base === [] && count($added) > 1 && array_column($added, 'fingerprint') === $others;
        if (!$this->mayOverlap && !$isSameValue) {
            return $added;
        }
        $counts = array_count_values($others);
        foreach ($added as $key => $item) {
            if (($counts[$item->fingerprint] ?? 0) > 0) {
                $counts[$item->fingerprint]--;
                unset($added[$key]);
            }
        }
        return $added;
    }

    /** @param array<array-key, SessionNode> $entries */
    private static function lastIndexOf(array $entries): int
    {
        return max([-1, ...array_filter(array_keys($entries), is_int(...))]);
    }
}
