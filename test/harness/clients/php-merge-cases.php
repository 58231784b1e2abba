<?php

// Runs pairs of pages on one session, overlapping in Kask and one after the other without it. Arguments: the URL of
// Kask and a serializer. Input: a line of JSON for each case, see php-merge.e2e-spec.ts. Output: a line for each case.

declare(strict_types=1);

namespace Kask\Test;

use Kask\KaskClient;
use Kask\KaskSessionHandler;
use stdClass;

require __DIR__ . '/../../../clients/php/autoload.php';
require __DIR__ . '/php-session-classes.php';

/** Returns the value that a plan has for a leaf. */
function valueOf(array $leaf, stdClass $shared): mixed
{
    return match ($leaf['type']) {
        'json' => $leaf['value'],
        'bytes' => hex2bin($leaf['value']),
        'float' => (float) $leaf['value'],
        'enum' => Suit::Hearts,
        'shared' => $shared,
    };
}

/** Returns the value before both pages. */
function build(array $plan, stdClass $shared): mixed
{
    if ($plan['kind'] === 'leaf') {
        return valueOf($plan['before'], $shared);
    }
    $entries = [];
    foreach ($plan['entries'] ?? [] as [$key, $entry]) {
        if (!($entry['isNew'] ?? false)) {
            $entries[$key] = build($entry, $shared);
        }
    }
    foreach ($plan['items'] ?? [] as $i => ['row' => $row]) {
        $entries[$i * $plan['step']] = $row === null ? "old $i" : ['id' => "old $i", 'data' => build($row, $shared)];
    }
    return $plan['kind'] === 'object' ? (object) $entries : $entries;
}

/** Returns a value with the changes of one page. */
function change(mixed $value, array $plan, string $page, stdClass $shared): mixed
{
    if ($plan['kind'] === 'leaf') {
        return $plan['setBy'] === $page ? valueOf($plan['after'], $shared) : $value;
    }
    if ($plan['kind'] === 'list') {
        return changeList($value ?? [], $plan, $page, $shared);
    }
    $entries = (array) $value;
    foreach ($plan['entries'] as [$key, $entry]) {
        $changed = change($entries[$key] ?? null, $entry, $page, $shared);
        if (($entry['removedBy'] ?? null) === $page) {
            unset($entries[$key]);
        } elseif (array_key_exists($key, $entries) || ($changed ?? []) !== []) {
            $entries[$key] = $changed;
        }
    }
    return $plan['kind'] === 'object' ? (object) $entries : $entries;
}

function changeList(array $list, array $plan, string $page, stdClass $shared): array
{
    foreach ($list as $key => $item) {
        [$owner, $i] = explode(' ', $item['id'] ?? $item);
        if ($owner === 'old' && $plan['items'][$i]['removedBy'] === $page) {
            unset($list[$key]);
        } elseif ($owner === 'old' && is_array($item)) {
            $list[$key]['data'] = change($item['data'], $plan['items'][$i]['row'], $page, $shared);
        }
    }
    $list = $plan[$page]['renumbers'] ? array_values($list) : $list;
    foreach ($plan[$page]['addsRows'] as $i => $isRow) {
        $list[] = $isRow ? ['id' => "$page $i"] : "$page $i";
    }
    return $list;
}

/** Describes a value, without what depends on the order of the pages: the order of keys, and of the pages' additions. */
function describe(mixed $value, ?array $plan, stdClass $shared): mixed
{
    if ($value === $shared) {
        return 'the shared object';
    }
    if ($plan === null || $plan['kind'] === 'leaf') {
        return base64_encode(serialize($value));
    }
    $described = ['type' => get_debug_type($value)];
    $plans = array_column($plan['entries'] ?? [], 1, 0);
    foreach ((array) $value as $key => $entry) {
        if ($plan['kind'] === 'list') {
            [$owner, $i] = explode(' ', $entry['id'] ?? $entry);
            $row = $owner === 'old' ? $plan['items'][$i]['row'] : null;
            $described[$owner][] = [$i, describe($row === null ? $entry : $entry['data'], $row, $shared)];
        } else {
            $described["at $key"] = describe($entry, $plans[$key] ?? null, $shared);
        }
    }
    return $described;
}

function encode(array $session): string
{
    $_SESSION = $session;
    return session_encode();
}

function decode(string $text): array
{
    $_SESSION = [];
    session_decode($text);
    return $_SESSION;
}

/** Returns the session that a page wants to store. */
function runPage(string $read, array $plan, string $page): string
{
    $session = decode($read);
    $session['shared']->$page = true;
    return encode(change($session, $plan, $page, $session['shared']));
}

function outcome(string $text, array $plan): array
{
    $session = decode($text);
    return [describe($session, $plan, $session['shared']), (array) $session['shared']];
}

// PHP encodes and decodes only while a session is active.
session_start(['use_cookies' => false, 'cache_limiter' => '', 'serialize_handler' => $argv[2]]);
$kask = new KaskClient($argv[1], timeoutMs: 30_000);
while (($line = fgets(STDIN)) !== false) {
    $plan = json_decode($line, true, flags: JSON_THROW_ON_ERROR);
    $shared = new stdClass();
    $before = encode(build($plan, $shared) + ['shared' => $shared]);

    $id = bin2hex(random_bytes(16));
    [$first, $slow, $fast] = array_map(fn () => new KaskSessionHandler($kask, 'app:', 'a secret'), range(1, 3));
    $first->write($id, $before);
    $readBySlow = $slow->read($id);
    $fast->write($id, runPage($fast->read($id), $plan, 'fast'));
    $slow->write($id, runPage($readBySlow, $plan, 'slow'));

    $inTurn = runPage(runPage($before, $plan, 'fast'), $plan, 'slow');
    echo json_encode(['overlapping' => outcome($first->read($id), $plan), 'inTurn' => outcome($inTurn, $plan)]), "\n";
}
session_destroy();
