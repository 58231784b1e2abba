<?php

// Do not edit: scripts/copy-php-transport.ts generates this file from clients/php/src/Settings.php.

declare(strict_types=1);

namespace MediaWiki\Extension\Kask\Generated;

use SensitiveParameter;
use ValueError;

/**
 * @internal Reads the URL and the paths of a client, and explains why curl cannot use a PEM file.
 *
 * The MediaWiki extension runs this code too, so it has to work with PHP 8.1 (ADR 0036).
 */
final class Settings
{
    /** The bundle of a system has about 200 KiB. */
    private const MAX_PEM_BYTES = 4 * 1024 * 1024;
    /** The BEGIN and END lines that OpenSSL reads. It skips other lines, and with them a whole block. */
    private const BOUNDARY = '/^(?:\xEF\xBB\xBF)?-----(?:BEGIN|END) [A-Z0-9 ]+-----[ \t\r]*$/m';

    /** Returns the URL with one final slash, and without the blanks and line breaks of a file or variable. */
    public static function baseUrl(#[SensitiveParameter] string $url): string
    {
        $url = trim($url);
        if (preg_match('/^["\']|[\s?#\x{FEFF}]/u', $url) !== 0) {
            throw new ValueError(
                'The URL of Kask must end with base_uri, without quotes, blanks, byte order mark, ? or #',
            );
        }
        return rtrim($url, '/') . '/';
    }

    /**
     * Resolves a relative path, because PHP-FPM leaves the script's directory before it writes the session.
     * Keeps symbolic links, because a renewal of the certificate may change their target.
     */
    public static function absolutePath(#[SensitiveParameter] string $path): string
    {
        $path = trim($path);
        // The errors of curl quote the path, and would put a private key into the log.
        if (str_contains($path, '-----BEGIN') || str_contains($path, "\n")) {
            throw new ValueError('The CA, certificate and key of Kask take paths, not PEM text');
        }
        // An absolute path begins with a slash, a backslash, a drive letter, or a scheme such as pkcs11:.
        return preg_match('~^([/\\\\]|\w+:)~', $path) ? $path : (string) getcwd() . "/$path";
    }

    /**
     * Returns a sentence to append to the error of curl, or '' if the file looks right or PHP cannot read it.
     * The sentence quotes no content.
     *
     * @param string $label of the block that the file needs: CERTIFICATE or PRIVATE KEY
     */
    public static function pemHint(?string $path, string $label): string
    {
        // PHP warns of a file outside open_basedir, which curl can still read.
        if ($path === null || !@is_readable($path)) {
            return '';
        }
        if (!is_file($path)) {
            return ". $path is not a regular file";
        }
        $pem = @file_get_contents($path, length: self::MAX_PEM_BYTES);
        $fault = $pem === false ? null : self::faultOf($pem, $label);
        return $fault === null ? '' : ". $path $fault";
    }

    private static function faultOf(#[SensitiveParameter] string $pem, string $label): ?string
    {
        $blocks = substr_count($pem, '-----BEGIN');
        $boundaries = [];
        return match (true) {
            $pem === '' => 'is empty',
            $blocks === 0 || str_contains($pem, "\0") => 'is not PEM in ASCII. Convert DER, P12 or UTF-16',
            !str_contains($pem, "$label-----") => "has no block with a $label",
            preg_match_all(self::BOUNDARY, $pem, $boundaries) !== 2 * $blocks =>
                'needs each BEGIN and END on a line of its own, without an indent, that ends with LF or CRLF',
            $label === 'PRIVATE KEY' && str_contains($pem, 'ENCRYPTED') => 'is encrypted. Decrypt it',
            preg_match('/-----BEGIN.*\n\s*\n/', $pem) === 1 => 'has empty lines inside a block',
            default => null,
        };
    }
}
