<?php

declare(strict_types=1);

namespace Kask;

use UnexpectedValueException;

/** @internal Serializes a merged session, and numbers its references anew. */
final class SessionWriter
{
    private string $text = '';
    private int $count = 0;
    /** @var array<int, int> the numbers of the written values that can occur again, by spl_object_id() */
    private array $numbers = [];
    private bool $hasOwnFormats = false;

    /** @param array<int, SessionNode> $replacements nodes to write instead of others, by spl_object_id() */
    public function __construct(private readonly array $replacements)
    {
    }

    /** @throws UnexpectedValueException if the number of a reference is unknown */
    public function write(SessionNode $session, SessionFormat $format): string
    {
        if ($format !== SessionFormat::Php && $format !== SessionFormat::PhpBinary) {
            $this->value($session);
            return $this->text;
        }
        foreach ($session->entries as $name => $value) {
            $this->text .= $format === SessionFormat::Php ? "$name|" : chr(strlen("$name")) . $name;
            $this->value($value);
        }
        return $this->text;
    }

    private function value(SessionNode $node): void
    {
        $node = $this->replacements[spl_object_id($node)] ?? $node;
        $number = $this->numbers[spl_object_id($node)] ?? null;
        if ($number !== null) {
            // The values inside an object's own format have numbers too, and only its class can count them.
            if ($this->hasOwnFormats) {
                throw new UnexpectedValueException();
            }
            $this->text .= "$node->referenceType:$number;";
            $this->count += $node->referenceType === 'r' ? 1 : 0;
            return;
        }
        $this->count++;
        if ($node->referenceType !== null) {
            $this->numbers[spl_object_id($node)] = $this->count;
        }
        $this->hasOwnFormats = $this->hasOwnFormats || $node->hasOwnFormat();
        $this->text .= $node->head;
        if (!$node->hasEntries()) {
            return;
        }
        $this->text .= count($node->entries) . ':{';
        foreach ($node->entries as $key => $entry) {
            $this->text .= serialize($key);
            $this->value($entry);
        }
        $this->text .= '}';
    }
}
