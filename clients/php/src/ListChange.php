<?php

declare(strict_types=1);

namespace Kask;

/** @internal What one page has done to a list: which items it has kept, moved, edited, removed and added. */
final class ListChange
{
    /** Limits the search for an edited item, so that the time stays linear. */
    private const MAX_CANDIDATES = 8;

    /** @var array<int, int> the position before, by the position after; added items are missing */
    public array $origins = [];
    /** @var array<int, int> the position after, by the position before; removed items are missing */
    public array $targets = [];
    /** Whether the page has kept none of the items. */
    public readonly bool $isReplacement;

    /**
     * @param list<SessionNode> $before
     * @param list<SessionNode> $after
     * @param bool $hasEdits false for a list whose items are only added and removed
     */
    public function __construct(private readonly array $before, public readonly array $after, bool $hasEdits)
    {
        $this->pairUnmoved();
        $this->pairAlike(static fn (SessionNode $item): string => $item->fingerprint);
        if ($hasEdits) {
            // The first entry of a row is usually its id.
            $this->pairAlike(static fn (SessionNode $row): ?string => self::firstEntryOf($row)?->fingerprint);
        }
        $this->isReplacement = $hasEdits && $this->origins === [] && $before !== [] && $after !== [];
        if ($hasEdits) {
            $this->pairReplaced();
        }
        ksort($this->origins);
    }

    /** @return array<int, SessionNode> by position */
    public function additions(): array
    {
        return array_diff_key($this->after, $this->origins);
    }

    /** Returns what has become of an item, or null if the page has removed it. */
    public function itemFrom(int $position): ?SessionNode
    {
        return $this->after[$this->targets[$position] ?? -1] ?? null;
    }

    public function isReordered(): bool
    {
        $sorted = $this->origins;
        sort($sorted);
        return $sorted !== array_values($this->origins);
    }

    /** Pairs the equal items at both ends, and then those at equal positions. */
    private function pairUnmoved(): void
    {
        $position = 0;
        while ($this->pairIfEqual($position, $position)) {
            $position++;
        }
        [$from, $to] = [count($this->before) - 1, count($this->after) - 1];
        while ($this->pairIfEqual($from, $to)) {
            [$from, $to] = [$from - 1, $to - 1];
        }
        for (; $position <= $to; $position++) {
            $this->pairIfEqual($position, $position);
        }
    }

    /** @param callable(SessionNode): ?string $featureOf what two items must have in common; null excludes an item */
    private function pairAlike(callable $featureOf): void
    {
        $candidates = [];
        // In reverse, because PHP takes the last element of an array in constant time, but not the first.
        foreach (array_reverse(array_diff_key($this->before, $this->targets), true) as $from => $item) {
            $candidates[$featureOf($item) ?? ''][] = $from;
        }
        unset($candidates['']);
        foreach ($this->additions() as $to => $item) {
            $feature = $featureOf($item) ?? '';
            if (($candidates[$feature] ?? []) !== []) {
                $this->pair($this->takeMostSimilar($candidates[$feature], $item), $to);
            }
        }
    }

    /** @param list<int> $candidates positions before the change, at least one; the last wins a tie */
    private function takeMostSimilar(array &$candidates, SessionNode $item): int
    {
        $scores = [];
        while ($candidates !== [] && count($scores) < self::MAX_CANDIDATES) {
            $from = (int) array_pop($candidates);
            $scores[$from] = 0;
            foreach ($this->before[$from]->entries as $key => $entry) {
                $scores[$from] += $entry->equals($item->entries[$key] ?? null) ? 1 : 0;
            }
        }
        $best = (int) array_search(max([0, ...$scores]), $scores, true);
        unset($scores[$best]);
        array_push($candidates, ...array_reverse(array_keys($scores)));
        return $best;
    }

    /** Pairs a new item with a missing one that had the same predecessor. */
    private function pairReplaced(): void
    {
        foreach (array_keys($this->additions()) as $to) {
            $predecessor = $to === 0 ? -1 : $this->origins[$to - 1] ?? null;
            if ($predecessor !== null && $this->areFree($predecessor + 1, $to)) {
                $this->pair($predecessor + 1, $to);
            }
        }
    }

    private function pairIfEqual(int $from, int $to): bool
    {
        $isPair = $this->areFree($from, $to) && $this->before[$from]->equals($this->after[$to]);
        if ($isPair) {
            $this->pair($from, $to);
        }
        return $isPair;
    }

    private function areFree(int $from, int $to): bool
    {
        return isset($this->before[$from], $this->after[$to])
            && !isset($this->targets[$from])
            && !isset($this->origins[$to]);
    }

    private function pair(int $from, int $to): void
    {
        $this->targets[$from] = $to;
        $this->origins[$to] = $from;
    }

    private static function firstEntryOf(SessionNode $row): ?SessionNode
    {
        return $row->entries[array_key_first($row->entries) ?? ''] ?? null;
    }
}
