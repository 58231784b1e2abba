<?php

declare(strict_types=1);

namespace Kask;

use CurlHandle;
use SensitiveParameter;
use ValueError;

/** @internal A connection to Kask that stays open between calls. */
final class Connection
{
    /**
     * A request can fail if the server closes the idle connection just when the request is sent. HAProxy is often set to close
     * one after 10 s. curl may round the idle time down, so the limit is up to 8 s.
     */
    private const MAX_IDLE_SECONDS = 7;
    /** Only a new connection uses changed certificate files or a changed address in the DNS. */
    private const PERSISTENT_LIFETIME_SECONDS = 60;
    /** A write does not use a persistent connection that has been idle for this long. */
    private const WRITE_IDLE_MS = 1_000;
    /** PHP allocates memory in chunks of 2 MiB, and a growing response can need several. */
    private const RESERVED_BYTES = 8 * 1024 * 1024;
    /** The errors of curl if the server closes the connection during or after the TLS handshake. */
    private const CLOSED = [CURLE_SSL_CONNECT_ERROR, CURLE_SEND_ERROR, CURLE_RECV_ERROR, CURLE_GOT_NOTHING];
    /** The errors of curl if it cannot load a TLS file. For an unreadable key, curl 8.18 reports a bad argument. */
    private const BAD_FILE = [CURLE_SSL_CACERT_BADFILE, CURLE_SSL_CERTPROBLEM, CURLE_BAD_FUNCTION_ARGUMENT];

    private readonly string $url;
    private array $options;
    private ?CurlHandle $curl = null;
    /** Detects a fork since the last request. */
    private ?ForkDetector $forkDetector = null;
    private int $lastUsedMs = 0;

    public function __construct(string $url, ?string $ca, ?string $cert, ?string $key, bool $persistent)
    {
        if ($ca === '') {
            throw new ValueError("The option ca is empty. To trust the system's authorities, omit it");
        }
        $this->url = rtrim($url, '/') . '/';
        $tls = array_map(self::absolutePath(...), array_filter([
            CURLOPT_CAINFO => $ca,
            // curl also trusts the system's CA directory, which PHP cannot unset. A file acts as an empty directory.
            CURLOPT_CAPATH => $ca,
            CURLOPT_SSLCERT => $cert,
            CURLOPT_SSLKEY => $key,
        ]));
        $scheme = strtolower((string) parse_url($url, PHP_URL_SCHEME));
        $schemes = $tls === [] ? ['https', 'http'] : ['https'];
        // With http:// curl would ignore the certificates and send sessions unencrypted.
        if (!in_array($scheme, $schemes, true)) {
            throw new ValueError('The URL of Kask must begin with https://, or with http:// if ca, cert and key are not set');
        }
        // A command-line script has no next page. Without TLS, the pages after a fork could read each other's responses.
        $isPersistent = $persistent && PHP_SAPI !== 'cli' && $scheme === 'https';
        $this->options = $tls + ($isPersistent ? self::persistentOptions() : []);
    }

    /**
     * @param array<string, string> $headers
     * @param int $deadlineMs as returned by nowMs()
     * @param int $connectTimeoutMs for the TCP and TLS handshakes together; the deadline also ends them
     */
    public function send(
        string $method,
        #[SensitiveParameter] string $key,
        array $headers,
        #[SensitiveParameter] ?string $value,
        int $deadlineMs,
        int $connectTimeoutMs,
    ): Response {
        $isIdle = self::nowMs() - $this->lastUsedMs >= self::WRITE_IDLE_MS;
        if ($value !== null && $isIdle && isset($this->options[CURLOPT_SHARE])) {
            // Kask may have closed the connection. curl 7.88 notices that only after sending, and a write has no retry.
            unset($this->options[CURLOPT_SHARE]);
            $this->curl = null;
        }
        $this->dropConnectionAfterFork();
        $this->limitResponseToFreeMemory();
        $this->curl ??= curl_init();
        // Resets the options and keeps the connection.
        curl_reset($this->curl);
        // PHP refuses a certificate outside open_basedir, but checks neither the key nor the CA file. Set it
        // separately, because curl_setopt_array would only warn, and skip all later options, such as the URL.
        $cert = $this->options[CURLOPT_SSLCERT] ?? null;
        if ($cert !== null && !@curl_setopt($this->curl, CURLOPT_SSLCERT, $cert)) {
            throw new KaskUnavailable("The client certificate $cert is outside open_basedir", false);
        }
        curl_setopt_array($this->curl, $this->options + [
            CURLOPT_URL => $this->url . rawurlencode($key),
            CURLOPT_PATH_AS_IS => true,
            CURLOPT_PROTOCOLS => CURLPROTO_HTTP | CURLPROTO_HTTPS,
            // Ignores a proxy in the environment: it would see session keys.
            CURLOPT_PROXY => '',
            CURLOPT_CUSTOMREQUEST => $method,
            CURLOPT_HTTPHEADER => [...array_map(self::line(...), array_keys($headers), $headers), 'Expect:'],
            CURLOPT_CONNECTTIMEOUT_MS => $connectTimeoutMs,
            CURLOPT_TIMEOUT_MS => max(1, $deadlineMs - self::nowMs()),
            CURLOPT_MAXAGE_CONN => self::MAX_IDLE_SECONDS,
            // A resumed TLS session keeps the old client certificate after a renewal.
            CURLOPT_SSL_SESSIONID_CACHE => !isset($this->options[CURLOPT_SSLCERT]),
            CURLOPT_NOSIGNAL => true,
            CURLOPT_RETURNTRANSFER => true,
            CURLOPT_HEADER => true,
        ]);
        $wasSent = false;
        if ($value !== null) {
            curl_setopt_array($this->curl, $this->bodyOptions($value, $wasSent));
        }
        $message = curl_exec($this->curl);
        $this->lastUsedMs = self::nowMs();
        if ($message === false) {
            $wasSent = $wasSent || curl_getinfo($this->curl, CURLINFO_PRETRANSFER_TIME_T) > 0;
            $error = curl_errno($this->curl);
            // The callback in bodyOptions() aborts only after a request without a response.
            $reason = curl_strerror($error === CURLE_ABORTED_BY_CALLBACK ? CURLE_GOT_NOTHING : $error) . $this->certificateHint();
            throw new KaskUnavailable("Kask does not respond: $reason", $wasSent && $method !== 'GET');
        }
        $headerBytes = curl_getinfo($this->curl, CURLINFO_HEADER_SIZE);
        $received = [];
        foreach (explode("\n", substr($message, 0, $headerBytes)) as $line) {
            [$name, $content] = explode(':', $line, 2) + [1 => ''];
            $received[strtolower($name)] = trim($content);
        }
        return new Response(curl_getinfo($this->curl, CURLINFO_RESPONSE_CODE), $received, substr($message, $headerBytes));
    }

    public static function nowMs(): int
    {
        return intdiv(hrtime(true), 1_000_000);
    }

    /**
     * Resolves a relative path, because PHP-FPM leaves the script's directory before it writes the session. Keeps symbolic links,
     * because a renewal of the certificate may change their target.
     */
    private static function absolutePath(string $path): string
    {
        // An absolute path begins with a slash, a backslash, a drive letter, or a scheme such as pkcs11:.
        return preg_match('~^([/\\\\]|\w+:)~', $path) ? $path : getcwd() . "/$path";
    }

    /**
     * Returns the options of curl that send a value at most once. With CURLOPT_POSTFIELDS alone, curl repeats the request if a reused
     * connection ends without a response.
     *
     * @param bool $wasSent becomes true when curl begins to send on a persistent connection
     */
    private function bodyOptions(#[SensitiveParameter] string $value, bool &$wasSent): array
    {
        if (isset($this->options[CURLOPT_SHARE])) {
            return [
                CURLOPT_POSTFIELDS => $value,
                // Runs before each attempt. PHP has this option since 8.4.
                CURLOPT_PREREQFUNCTION => static function () use (&$wasSent): int {
                    $decision = $wasSent ? CURL_PREREQFUNC_ABORT : CURL_PREREQFUNC_OK;
                    $wasSent = true;
                    return $decision;
                },
            ];
        }
        $sent = 0;
        return [
            CURLOPT_UPLOAD => true,
            CURLOPT_INFILESIZE => strlen($value),
            CURLOPT_READFUNCTION => static function ($curl, $file, int $most) use ($value, &$sent): string {
                $part = substr($value, $sent, $most);
                $sent += strlen($part);
                return $part;
            },
        ];
    }

    /**
     * Returns the options of curl that keep the connection for the next page of this PHP worker.
     *
     * No PHP callback may run in the middle of a request or response on this connection. After a fatal error in the callback, such as
     * max_execution_time, curl 7.88 gives the next page the connection with the unfinished message.
     */
    private static function persistentOptions(): array
    {
        if (!function_exists('curl_share_init_persistent') || !defined('CURLOPT_MAXLIFETIME_CONN')) {
            error_log('The Kask client ignores the option persistent, which requires PHP 8.5 and curl 7.80, or later releases');
            return [];
        }
        // A new client in a child process cannot find out which process has opened the connection.
        if (function_exists('pcntl_fork')) {
            error_log('The Kask client ignores the option persistent, which requires pcntl_fork in disable_functions');
            return [];
        }
        return [
            CURLOPT_SHARE => curl_share_init_persistent([CURL_LOCK_DATA_CONNECT]),
            CURLOPT_MAXLIFETIME_CONN => self::PERSISTENT_LIFETIME_SECONDS,
        ];
    }

    /**
     * Processes that share a connection would get each other's sessions. The parent drops the connection too, because curl shuts it
     * down when a child ends.
     */
    private function dropConnectionAfterFork(): void
    {
        if ($this->forkDetector?->hasForked()) {
            $this->curl = null;
        }
        $this->forkDetector = new ForkDetector();
    }

    /**
     * Prevents that memory_limit ends the page in the middle of a response on a persistent connection. curl 8.14 would give the rest to
     * the next page, and later pages could get each other's sessions. A page with little free memory opens its own connection.
     */
    private function limitResponseToFreeMemory(): void
    {
        unset($this->options[CURLOPT_MAXFILESIZE]);
        $limitBytes = isset($this->options[CURLOPT_SHARE]) ? ini_parse_quantity(ini_get('memory_limit')) : -1;
        if ($limitBytes < 0) {
            return;
        }
        $freeBytes = $limitBytes - memory_get_usage(true);
        if ($freeBytes >= 2 * self::RESERVED_BYTES) {
            // PHP may copy the response when it grows.
            $this->options[CURLOPT_MAXFILESIZE] = intdiv($freeBytes - self::RESERVED_BYTES, 2);
        } else {
            unset($this->options[CURLOPT_SHARE]);
            $this->curl = null;
        }
    }

    /** Returns a sentence to append to the error of curl, or ''. Kask sends no reason when it refuses a certificate. */
    private function certificateHint(): string
    {
        // These messages of curl name the file. They are safe to show, because they have no URL with a session key.
        if (in_array(curl_errno($this->curl), self::BAD_FILE, true)) {
            return ': ' . curl_error($this->curl);
        }
        $isNewTls = stripos($this->url, 'https:') === 0 && curl_getinfo($this->curl, CURLINFO_NUM_CONNECTS) > 0;
        if (!$isNewTls || !in_array(curl_errno($this->curl), self::CLOSED, true)) {
            return '';
        }
        $path = $this->options[CURLOPT_SSLCERT] ?? null;
        if ($path === null) {
            return '. Kask may require a client certificate';
        }
        $certificate = extension_loaded('openssl') ? openssl_x509_parse("file://$path") : false;
        $expiry = $certificate['validTo_time_t'] ?? PHP_INT_MAX;
        return $expiry <= time()
            ? ". The client certificate $path expired at " . gmdate('Y-m-d\TH:i:s\Z', $expiry)
            : ". Kask may have refused the client certificate $path";
    }

    private static function line(string $name, string $content): string
    {
        return "$name: $content";
    }
}
