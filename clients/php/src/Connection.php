<?php

declare(strict_types=1);

namespace Kask;

use CurlHandle;
use SensitiveParameter;
use ValueError;

/** @internal A persistent connection to Kask. */
final class Connection
{
    private const CONNECT_TIMEOUT_MS = 1_200;
    /** Shorter than the idle timeout of Kask, 72 s: it could close a connection just when a request is sent. */
    private const IDLE_TIMEOUT_SECONDS = 60;

    private readonly string $url;
    private readonly array $tls;
    private ?CurlHandle $curl = null;

    public function __construct(string $url, ?string $ca, ?string $cert, ?string $key)
    {
        $this->url = rtrim($url, '/') . '/';
        $this->tls = array_filter([CURLOPT_CAINFO => $ca, CURLOPT_SSLCERT => $cert, CURLOPT_SSLKEY => $key]);
        $schemes = $this->tls === [] ? ['https', 'http'] : ['https'];
        // With http:// curl would ignore the certificates and send sessions unencrypted.
        if (!in_array(strtolower((string) parse_url($url, PHP_URL_SCHEME)), $schemes, true)) {
            throw new ValueError('The URL of Kask must begin with https://, or with http:// if ca, cert and key are not set');
        }
    }

    /**
     * @param array<string, string> $headers
     * @param int $deadlineMs as returned by nowMs()
     */
    public function send(
        string $method,
        #[SensitiveParameter] string $key,
        array $headers,
        #[SensitiveParameter] ?string $value,
        int $deadlineMs,
    ): Response {
        $received = [];
        $this->curl ??= curl_init();
        // Resets the options and keeps the connection.
        curl_reset($this->curl);
        curl_setopt_array($this->curl, $this->tls + [
            CURLOPT_URL => $this->url . rawurlencode($key),
            CURLOPT_PATH_AS_IS => true,
            CURLOPT_PROTOCOLS => CURLPROTO_HTTP | CURLPROTO_HTTPS,
            // Ignores a proxy in the environment: it would see session keys.
            CURLOPT_PROXY => '',
            CURLOPT_CUSTOMREQUEST => $method,
            CURLOPT_HTTPHEADER => [...array_map(self::line(...), array_keys($headers), $headers), 'Expect:'],
            CURLOPT_CONNECTTIMEOUT_MS => self::CONNECT_TIMEOUT_MS,
            CURLOPT_TIMEOUT_MS => max(1, $deadlineMs - self::nowMs()),
            CURLOPT_MAXAGE_CONN => self::IDLE_TIMEOUT_SECONDS,
            CURLOPT_NOSIGNAL => true,
            CURLOPT_RETURNTRANSFER => true,
            CURLOPT_HEADERFUNCTION => static function (CurlHandle $curl, string $line) use (&$received): int {
                [$name, $content] = explode(':', $line, 2) + [1 => ''];
                $received[strtolower($name)] = trim($content);
                return strlen($line);
            },
        ]);
        if ($value !== null) {
            $sent = 0;
            curl_setopt_array($this->curl, [
                CURLOPT_UPLOAD => true,
                CURLOPT_INFILESIZE => strlen($value),
                // With CURLOPT_POSTFIELDS, curl repeats the request if a reused connection ends without a response.
                CURLOPT_READFUNCTION => static function ($curl, $file, int $most) use ($value, &$sent): string {
                    $part = substr($value, $sent, $most);
                    $sent += strlen($part);
                    return $part;
                },
            ]);
        }
        $body = curl_exec($this->curl);
        if ($body === false) {
            $wasSent = curl_getinfo($this->curl, CURLINFO_PRETRANSFER_TIME_T) > 0;
            $reason = curl_strerror(curl_errno($this->curl));
            throw new KaskUnavailable("Kask does not respond: $reason", $wasSent && $method !== 'GET');
        }
        return new Response(curl_getinfo($this->curl, CURLINFO_RESPONSE_CODE), $received, $body);
    }

    public static function nowMs(): int
    {
        return intdiv(hrtime(true), 1_000_000);
    }

    private static function line(string $name, string $content): string
    {
        return "$name: $content";
    }
}
