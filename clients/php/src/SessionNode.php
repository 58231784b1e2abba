<?php

declare(strict_types=1);

namespace Kask;

/** @internal A value in a serialized session. It stays text, so no class of the application is loaded or run. */
final class SessionNode
{
    public const ARRAY_HEAD = 'a:';

    /** @var array<array-key, SessionNode> the entries of an array, or the properties of an object */
    public array $entries = [];
    /** Equal for equal values, wherever they are in a session. */
    public string $fingerprint;
    /** How further occurrences refer to this value: `r` for the same object, `R` for a PHP reference. */
    public ?string $referenceType = null;

    /** @param string $head the text before the number of entries, or the whole text of a value without entries */
    public function __construct(public readonly string $head = self::ARRAY_HEAD)
    {
        $this->fingerprint = $head;
    }

    /** Whether the value is an array, or an object with readable properties. */
    public function hasEntries(): bool
    {
        return $this->isArray() || $this->head[0] === 'O';
    }

    public function isArray(): bool
    {
        return $this->head === self::ARRAY_HEAD;
    }

    public function isNumber(): bool
    {
        return $this->head[0] === 'i' || $this->head[0] === 'd';
    }

    /** Whether the value is an object that implements only Serializable, and so has a format of its own. */
    public function hasOwnFormat(): bool
    {
        return $this->head[0] === 'C';
    }

    /** Whether two rows have different values for `id`. A row whose id is null can still get one. */
    public function hasOtherIdThan(self $before): bool
    {
        [$id, $earlierId] = [$this->entries['id'] ?? null, $before->entries['id'] ?? null];
        return $id !== null && $earlierId !== null && $earlierId->head !== 'N;' && !$id->equals($earlierId);
    }

    /** Whether an item that has taken the place of another is a new item, and not an edited one. */
    public function isUnrelatedTo(self $before): bool
    {
        if (!$this->hasEntries()) {
            return !$this->equals($before);
        }
        $isKept = static fn (self $entry, int|string $key): bool => $entry->equals($before->entries[$key] ?? null);
        return $this->hasOtherIdThan($before)
            || (count($this->entries) > 1 && array_filter($this->entries, $isKept, ARRAY_FILTER_USE_BOTH) === []);
    }

    public function equals(?self $other): bool
    {
        return $this->fingerprint === $other?->fingerprint;
    }
}
