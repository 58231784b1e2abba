<?php

declare(strict_types=1);

namespace Kask;

use Illuminate\Contracts\Encryption\Encrypter;
use SensitiveParameter;
use UnexpectedValueException;

/** @internal Applies the changes of this page to a session that other pages have changed meanwhile. */
final readonly class SessionMerge
{
    /** The entries that Symfony and Laravel keep even in an emptied session. */
    private const BOOKKEEPING = ['_sf2_meta', '_symfony_flashes', '_flash', '_previous', '_token'];

    private SessionFormat $format;
    private SessionNode $base;
    private SessionNode $mine;
    private SessionNode $theirs;
    private bool $hasReferences;
    private ?Encrypter $encrypter;

    /**
     * @param string $base the session that this page has read
     * @param string $mine the session that this page wants to store
     * @param string $theirs the session that is stored; '' if there is none
     * @throws UnexpectedValueException if one of them cannot be parsed
     */
    public function __construct(
        #[SensitiveParameter] string $base,
        #[SensitiveParameter] string $mine,
        #[SensitiveParameter] string $theirs,
    ) {
        $this->encrypter = SessionFormat::encrypterOf($mine);
        $texts = array_map($this->decrypt(...), [$base, $mine, $theirs]);
        $this->format = SessionFormat::of($texts[1] === '' ? $texts[2] : $texts[1]);
        $reader = new SessionReader(array_map($this->format->toSerialized(...), $texts));
        [$this->base, $this->mine, $this->theirs] = $reader->read($this->format);
        $this->hasReferences = $reader->hasReferences();
    }

    /** Whether another page has called Laravel's flush(), which alone removes the CSRF token. */
    public function isFlushedByOthers(): bool
    {
        return isset($this->base->entries['_token'], $this->theirs->entries['_flash'])
            && !isset($this->theirs->entries['_token']);
    }

    /** Whether this page has read more than the entries of a framework, such as flash messages. */
    public function hadData(): bool
    {
        return self::dataOf($this->base) !== [];
    }

    /** Whether this page has removed all the data that it has read. */
    public function isEmptiedByThisPage(): bool
    {
        return $this->hadData() && array_intersect_key(self::dataOf($this->base), self::dataOf($this->mine)) === [];
    }

    /**
     * @param bool $mayOverlap whether the stored session may contain this page's own additions
     * @throws UnexpectedValueException if the result cannot be serialized
     */
    public function result(bool $mayOverlap): string
    {
        $merge = new TreeMerge($this->hasReferences, $mayOverlap);
        $session = $merge->session($this->base, $this->mine, $this->theirs);
        return $this->write($session, $merge->replacements);
    }

    /**
     * Returns what is left of this page's copy, if `theirs` is the session under the id that another page has given it.
     *
     * @throws UnexpectedValueException if the result cannot be serialized
     */
    public function survivors(): string
    {
        $left = new SessionNode();
        $left->entries = array_intersect_key($this->base->entries, array_flip(self::BOOKKEEPING));
        $left->entries += (new Survivors())->ofEntries($this->base, $this->mine, $this->theirs)->entries ?? [];
        return $this->write($left, []);
    }

    /** @param array<int, SessionNode> $replacements */
    private function write(SessionNode $session, array $replacements): string
    {
        $writer = new SessionWriter($replacements);
        $text = $this->format->fromSerialized($writer->write($session, $this->format));
        return $this->encrypter?->encrypt($text) ?? $text;
    }

    private function decrypt(#[SensitiveParameter] string $session): string
    {
        return $session === '' || $this->encrypter === null ? $session : (string) $this->encrypter->decrypt($session);
    }

    /** @return array<array-key, SessionNode> */
    private static function dataOf(SessionNode $session): array
    {
        $entries = array_diff_key($session->entries, array_flip([...self::BOOKKEEPING, TreeMerge::ATTRIBUTES]));
        return $entries + ($session->entries[TreeMerge::ATTRIBUTES] ?? new SessionNode())->entries;
    }
}
