<?php

declare(strict_types=1);

namespace Kask;

use Illuminate\Container\Container;
use Illuminate\Contracts\Encryption\Encrypter;
use RuntimeException;
use SensitiveParameter;
use UnexpectedValueException;

/** @internal The formats in which sessions can be merged. */
enum SessionFormat
{
    case Php;
    case PhpBinary;
    /** PHP's `php_serialize`, and Laravel's default. */
    case Serialized;
    /** Laravel with `serialization` set to `json`. */
    case Json;

    /** Laravel's encrypter writes Base64 of a JSON object that begins with `{"iv":`. */
    private const ENCRYPTED = 'eyJpdiI6';
    /** Laravel writes with json_encode()'s default, and json_decode() needs one level more. */
    private const JSON_DEPTH = 513;

    /**
     * Laravel ignores PHP's setting, so its formats are recognized by their beginning.
     *
     * @throws UnexpectedValueException for another serializer, such as igbinary
     */
    public static function of(#[SensitiveParameter] string $session): self
    {
        return match (true) {
            preg_match('/^a:\d+:\{/', $session) === 1 => self::Serialized,
            str_starts_with($session, '{"') => self::Json,
            default => match (ini_get('session.serialize_handler')) {
                'php' => self::Php,
                'php_binary' => self::PhpBinary,
                'php_serialize' => self::Serialized,
                default => throw new UnexpectedValueException(),
            },
        };
    }

    /** Returns the encrypter of the Laravel application if the session is encrypted. */
    public static function encrypterOf(#[SensitiveParameter] string $session): ?Encrypter
    {
        if (!str_starts_with($session, self::ENCRYPTED) || !class_exists(Container::class, false)) {
            return null;
        }
        $application = Container::getInstance();
        /** @var ?Encrypter */
        return $application->bound('encrypter') ? $application->make('encrypter') : null;
    }

    /** Laravel's encrypter gives equal sessions different bytes. */
    public static function areEqual(#[SensitiveParameter] string $one, #[SensitiveParameter] string $other): bool
    {
        $encrypter = self::encrypterOf($one);
        try {
            return $one === $other
                || ($encrypter !== null && $encrypter->decrypt($one) === $encrypter->decrypt($other));
        } catch (RuntimeException) {
            return false;
        }
    }

    /** Converts a session to the syntax that SessionReader parses. */
    public function toSerialized(#[SensitiveParameter] string $session): string
    {
        return $this === self::Json && $session !== ''
            ? serialize(json_decode($session, true, self::JSON_DEPTH))
            : $session;
    }

    /** Converts the output of SessionWriter. */
    public function fromSerialized(#[SensitiveParameter] string $text): string
    {
        return $this === self::Json
            ? json_encode(unserialize($text, ['allowed_classes' => false]), JSON_THROW_ON_ERROR)
            : $text;
    }
}
