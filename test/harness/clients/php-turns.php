<?php

// Pages that depend on what they read, for php-turns.e2e-spec.ts. The body of the request is JSON with a `task`, and a
// `kaskUrl` unless the sessions are in PHP's files.

declare(strict_types=1);

use Kask\KaskClient;
use Kask\KaskSessionHandler;

require __DIR__ . '/../../../clients/php/autoload.php';

/** Runs the actions of a page. Returns what it has read, the id with which it ends, and whether it has chosen that. */
function page(string $id, array $actions, string $name = '', int $workMs = 0): array
{
    session_id($id);
    session_start(['use_cookies' => false, 'use_strict_mode' => true, 'gc_probability' => 0]);
    [$read, $firstId] = [$_SESSION, session_id()];
    usleep(1_000 * $workMs);
    foreach ($actions as $action) {
        $id = session_id();
        if (session_status() === PHP_SESSION_ACTIVE) {
            act($action, $name);
        }
    }
    $id = session_id() ?: $id;
    session_write_close();
    return ['read' => $read, 'id' => $id, 'hasChangedId' => $id !== $firstId];
}

function act(string $action, string $name): void
{
    match ($action) {
        'log-in' => $_SESSION = ['user' => $name, 'mfa' => false] + $_SESSION,
        'second-factor' => $_SESSION['mfa'] = $_SESSION['user'] ?? false,
        'buy' => [$_SESSION['cart'][] = $name, $_SESSION['total'] = count($_SESSION['cart'])],
        'unset-user' => $_SESSION = array_diff_key($_SESSION, ['user' => true]),
        'clear' => $_SESSION = [],
        'destroy' => session_destroy(),
        'new-id' => session_regenerate_id(true),
        'copy-to-new-id' => session_regenerate_id(),
        'abort' => session_abort(),
    };
}

function create(): string
{
    return page('', ['log-in', 'buy'], 'first')['id'];
}

/**
 * Returns what the pages have read and left, without their random ids. A page that finds no data and changes no id can
 * only leave changes in the first session, or in an anonymous one. It gets that one only if it has not waited.
 */
function outcome(string $id, array $results): array
{
    $describe = fn (array $result): array => $result['read'] === [] && !$result['hasChangedId'] ? [] : [
        'read' => $result['read'],
        'keepsId' => $result['id'] === $id,
        'leaves' => page($result['id'], ['abort'])['read'],
    ];
    return ['first' => page($id, ['abort'])['read'], 'pages' => array_map($describe, $results)];
}

function outcomeInOrder(array $pages, array $order): array
{
    $id = create();
    $results = [];
    foreach ($order as $i) {
        $results[$i] = page($id, $pages[$i]['actions'], $pages[$i]['name']);
    }
    ksort($results);
    return outcome($id, array_values($results));
}

set_error_handler(fn (int $level, string $message) => throw new ErrorException($message));
$input = json_decode(file_get_contents('php://input'), true, flags: JSON_THROW_ON_ERROR);
if (isset($input['kaskUrl'])) {
    (new KaskSessionHandler(new KaskClient($input['kaskUrl'], timeoutMs: 30_000), 'app:', 'a secret'))->register();
}
echo json_encode(match ($input['task']) {
    'create' => create(),
    'page' => page($input['id'], ...$input['page']),
    'outcome' => outcome($input['id'], $input['results']),
    'orders' => array_map(fn (array $order): array => outcomeInOrder($input['pages'], $order), $input['orders']),
});
