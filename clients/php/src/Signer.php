<?php

declare(strict_types=1);

namespace Kask;

use SensitiveParameter;
use ValueError;

/** @internal Signs values with HMAC-SHA256 over key and value, in the same format as the Node.js client. */
final readonly class Signer
{
    private const SCHEME = 'hmac-sha256.';
    /** The scheme, 44 characters of Base64 and a dot. */
    private const HEADER_BYTES = 57;
    /** Stands for an empty value without a signature, because Kask stores no empty values. */
    private const EMPTY_MARKER = 'empty-session';

    /** @var list<string|Signature> the first signs, all are accepted */
    private array $secrets;

    public function __construct(#[SensitiveParameter] string|array|bool $secrets)
    {
        $this->secrets = array_values((array) $secrets);
        $signing = array_filter($this->secrets, static fn (mixed $secret): bool => $secret !== Signature::None);
        $usable = array_filter($signing, static fn (mixed $secret): bool => is_string($secret) && $secret !== '');
        if ($signing === [] || $usable !== $signing) {
            throw new ValueError('The secret that signs sessions is missing or empty');
        }
    }

    public function sign(#[SensitiveParameter] string $key, #[SensitiveParameter] string $value): string
    {
        $stored = self::header($key, $value, $this->secrets[0]) . $value;
        return $stored === '' ? self::EMPTY_MARKER : $stored;
    }

    /**
     * @return ?array{string, bool} the value, and whether the first secret signed it; null if no secret matches
     */
    public function verify(#[SensitiveParameter] string $key, #[SensitiveParameter] string $stored): ?array
    {
        $isSigned = str_starts_with($stored, self::SCHEME);
        $header = $isSigned ? substr($stored, 0, self::HEADER_BYTES) : '';
        $value = $stored === self::EMPTY_MARKER ? '' : substr($stored, strlen($header));
        foreach ($this->secrets as $i => $secret) {
            if (is_string($secret) === $isSigned && hash_equals(self::header($key, $value, $secret), $header)) {
                return [$value, $i === 0];
            }
        }
        return null;
    }

    private static function header(
        #[SensitiveParameter] string $key,
        #[SensitiveParameter] string $value,
        #[SensitiveParameter] string|Signature $secret,
    ): string {
        return $secret === Signature::None
            ? ''
            : self::SCHEME . base64_encode(hash_hmac('sha256', "$key\0$value", $secret, true)) . '.';
    }
}
