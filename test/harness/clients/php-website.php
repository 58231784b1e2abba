<?php

// A page of a website with sessions in Kask or in Redis. The body of the request has the settings and the actions of the
// page: see php-website.ts. Output: the data of the session, as a query string.

declare(strict_types=1);

use Illuminate\Session\NullSessionHandler;
use Illuminate\Session\Store;
use Kask\KaskClient;
use Kask\KaskSessionHandler;
use Kask\KaskUnavailable;
use Kask\Signature;

// Debian's Laravel can be older than this PHP.
error_reporting(E_ALL & ~E_DEPRECATED);
require __DIR__ . '/../../../clients/php/autoload.php';

/** Starts a session, and returns its operations. Without a handler, the session is in Redis. */
function php(?KaskSessionHandler $handler, object $page): array
{
    $handler?->register();
    ini_set('session.use_strict_mode', $page->isStrict ?? true);
    session_start((array) ($page->options ?? []));
    return [
        'all' => fn () => $_SESSION,
        'replace' => fn (array $data) => $_SESSION = $data,
        'new-id' => fn () => session_regenerate_id(true),
        'copy-to-new-id' => fn () => session_regenerate_id(),
        'destroy' => fn () => [$_SESSION = [], session_destroy()],
        'start' => session_start(...),
        'save' => session_write_close(...),
    ];
}

function laravel(?KaskSessionHandler $handler, object $page): array
{
    require 'Illuminate/Session/autoload.php';
    // Laravel does not use PHP's sessions. This class stands for its Redis driver, which needs more of the framework.
    $handler ??= new class (new Redis(['host' => '127.0.0.1', 'port' => $page->redisPort])) extends NullSessionHandler {
        public function __construct(private Redis $redis)
        {
        }

        public function read($id): string
        {
            return (string) $this->redis->get($id);
        }

        public function write($id, $data): bool
        {
            return $this->redis->setex($id, (int) ini_get('session.gc_maxlifetime'), $data);
        }

        public function destroy($id): bool
        {
            return $this->redis->del($id) !== false;
        }
    };
    $session = new Store('PHPSESSID', $handler, $_COOKIE['PHPSESSID'] ?? null);
    $session->start();
    return [
        'all' => fn () => $session->get('data', []),
        'replace' => fn (array $data) => $session->put('data', $data),
        'save' => fn () => [$session->save(), setcookie('PHPSESSID', $session->getId())],
        'new-id' => fn () => $session->migrate(true),
        'copy-to-new-id' => $session->migrate(...),
        'destroy' => $session->invalidate(...),
        'start' => $session->start(...),
    ];
}

set_exception_handler(function (Throwable $error): void {
    http_response_code($error instanceof KaskUnavailable ? 503 : 500);
    echo $error;
});
$page = json_decode(file_get_contents('php://input'), flags: JSON_THROW_ON_ERROR);
$ttlSeconds = isset($page->lifetimeMinutes) ? 60 * $page->lifetimeMinutes : null;
$handler = null;
if (isset($page->kaskUrl)) {
    $kask = new KaskClient($page->kaskUrl, ...(array) ($page->client ?? ['timeoutMs' => 30_000]));
    $secrets = array_map(fn (?string $secret) => $secret ?? Signature::None, $page->secrets ?? ['old']);
    $handler = new KaskSessionHandler($kask, 'shop:', $secrets, $ttlSeconds, lock: $page->lock ?? true);
} else {
    ini_set('session.save_handler', 'redis');
    ini_set('session.save_path', "tcp://127.0.0.1:$page->redisPort");
    ini_set('session.gc_maxlifetime', $ttlSeconds ?? ini_get('session.gc_maxlifetime'));
}
$session = ($page->isLaravel ?? false) ? laravel($handler, $page) : php($handler, $page);
$shownOnce = [];
foreach ($page->actions as $action) {
    $data = $session['all']();
    match ($action) {
        'log-in' => $session['replace']($data + ['user' => 'Ada']),
        'buy' => $session['replace'](['cart' => ($data['cart'] ?? 0) + 1] + $data),
        'flash' => $session['replace']($data + ['flash' => 'Saved']),
        'show-flash' => [$shownOnce = $data, $session['replace'](array_diff_key($data, ['flash' => true]))],
        'clear' => $session['replace']([]),
        'delete-cookie' => setcookie('PHPSESSID', ''),
        'pause' => file_get_contents("http://127.0.0.1:$page->gatePort/"),
        default => $session[$action](),
    };
}
$shown = $session['all']() + $shownOnce;
$session['save']();
echo http_build_query($shown);
