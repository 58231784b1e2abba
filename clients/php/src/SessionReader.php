<?php

declare(strict_types=1);

namespace Kask;

use SensitiveParameter;
use UnexpectedValueException;

/**
 * @internal Parses the output of PHP's serializers. unserialize() cannot do this: it needs the classes of enums, and
 * without the other classes it drops the data of Serializable objects.
 */
final class SessionReader
{
    /** The text of a reference. It can also occur inside a string. */
    private const REFERENCE = '/[rR]:\d+;/';

    private string $text = '';
    private int $offset = 0;
    /** @var list<SessionNode> the values in the order in which PHP numbers them for references, from 1 */
    private array $numbered = [];
    /** @var ?array<string, SessionNode> by fingerprint; null if references make the identity of a value matter */
    private ?array $known;
    private bool $hasOwnFormats = false;
    private bool $hasReferences = false;

    /** @param list<string> $texts versions of one session. Their equal values share a node, which saves memory */
    public function __construct(#[SensitiveParameter] private readonly array $texts)
    {
        $this->known = preg_grep(self::REFERENCE, $texts) === [] ? [] : null;
    }

    /**
     * @return list<SessionNode>
     * @throws UnexpectedValueException if a text is malformed, or its references cannot be followed
     */
    public function read(SessionFormat $format): array
    {
        $sessions = [];
        foreach ($this->texts as $text) {
            [$this->text, $this->offset, $this->numbered] = [$text, 0, []];
            $sessions[] = $this->session($format);
        }
        return $sessions;
    }

    /** Whether a value occurs in several places of a session. */
    public function hasReferences(): bool
    {
        return $this->hasReferences;
    }

    private function session(SessionFormat $format): SessionNode
    {
        $session = match ($format) {
            SessionFormat::Php => $this->variables(fn (): string => $this->until('|')),
            SessionFormat::PhpBinary => $this->variables(fn (): string => $this->take(ord($this->take(1)))),
            default => $this->text === '' ? new SessionNode() : $this->value(),
        };
        // The values inside an object's own format have numbers too, and only its class can count them.
        $hasUnknownNumbers = $this->hasOwnFormats && $this->hasReferences;
        if ($hasUnknownNumbers || !$session->isArray() || $this->offset !== strlen($this->text)) {
            throw new UnexpectedValueException();
        }
        return $session;
    }

    /** @param callable(): string $readName */
    private function variables(callable $readName): SessionNode
    {
        $session = new SessionNode();
        while ($this->offset < strlen($this->text)) {
            $name = $readName();
            $session->entries[$name] = $this->value();
        }
        return $session;
    }

    private function value(): SessionNode
    {
        $start = $this->offset;
        $type = $this->take(2);
        if ($type === 'r:' || $type === 'R:') {
            return $this->reference($type[0]);
        }
        match ($type) {
            'N;', 'a:' => null,
            'b:', 'i:', 'd:' => $this->until(';'),
            's:', 'E:' => $this->counted('"', '";'),
            'O:' => $this->counted('"', '":'),
            'C:' => $this->skipOwnFormat(),
            default => throw new UnexpectedValueException(),
        };
        $node = new SessionNode(substr($this->text, $start, $this->offset - $start));
        if ($this->known === null) {
            $this->numbered[] = $node;
        }
        if ($node->hasEntries()) {
            $this->readEntries($node);
        }
        return $this->known === null ? $node : $this->known[$node->fingerprint] ??= $node;
    }

    private function readEntries(SessionNode $node): void
    {
        $count = (int) $this->until(':');
        $this->expect('{');
        $content = $node->head;
        for (; $count > 0; $count--) {
            $key = match ($this->take(2)) {
                'i:' => (int) $this->until(';'),
                's:' => $this->counted('"', '";'),
                default => throw new UnexpectedValueException(),
            };
            $entry = $node->entries[$key] = $this->value();
            $content .= serialize($key) . $entry->fingerprint;
        }
        $this->expect('}');
        $node->fingerprint = '#' . hash('sha256', $content, true);
    }

    private function reference(string $type): SessionNode
    {
        $target = $this->numbered[(int) $this->until(';') - 1] ?? throw new UnexpectedValueException();
        // PHP gives no number to a PHP reference.
        if ($type === 'r') {
            $this->numbered[] = $target;
        }
        // A node has one type for all its occurrences. Only an object can have both, and `r` keeps its identity.
        $target->referenceType = $target->referenceType === 'r' ? 'r' : $type;
        $this->hasReferences = true;
        return $target;
    }

    private function skipOwnFormat(): void
    {
        $this->counted('"', '":');
        $this->hasOwnFormats = true;
        if (preg_match(self::REFERENCE, $this->counted('{', '}')) === 1) {
            $this->hasReferences = true;
        }
    }

    /** Reads a length, and then as many bytes between the two delimiters. */
    private function counted(string $opening, string $closing): string
    {
        $length = (int) $this->until(':');
        $this->expect($opening);
        $bytes = $this->take($length);
        $this->expect($closing);
        return $bytes;
    }

    /** Returns the text before the next delimiter, and moves behind the delimiter. */
    private function until(string $delimiter): string
    {
        $bytes = $this->take(strcspn($this->text, $delimiter, $this->offset));
        $this->expect($delimiter);
        return $bytes;
    }

    private function expect(string $bytes): void
    {
        if ($this->take(strlen($bytes)) !== $bytes) {
            throw new UnexpectedValueException();
        }
    }

    private function take(int $length): string
    {
        $bytes = substr($this->text, $this->offset, $length);
        if (strlen($bytes) !== $length) {
            throw new UnexpectedValueException();
        }
        $this->offset += $length;
        return $bytes;
    }
}
