<?php

// The page of php-site.ts. It answers with the nanoseconds that it has spent on its session, including loading the
// client. Query: `client` (a directory, `files` or `redis`), `url` of the store, `id`, `rows`, `action` and `workMs`.

declare(strict_types=1);

use Kask\KaskClient;
use Kask\KaskSessionHandler;

['client' => $client, 'url' => $url, 'id' => $id, 'rows' => $rows, 'action' => $action] = $_GET;

$start = hrtime(true);
if ($client === 'redis') {
    ini_set('session.save_handler', 'redis');
    ini_set('session.save_path', $url);
    ini_set('redis.session.locking_enabled', '1');
} elseif ($client !== 'files') {
    require "$client/autoload.php";
    (new KaskSessionHandler(new KaskClient($url), 'bench:', 'a secret'))->register();
}
session_id($id);
session_start(['use_cookies' => false, 'gc_probability' => 0]);
$spent = hrtime(true) - $start;

if ($action === 'fill') {
    $row = static fn (int $i): array => ['id' => $i, 'name' => "product $i", 'quantity' => 1];
    $_SESSION = ['user' => 'Ada', 'cart' => array_map($row, range(1, (int) $rows))];
}
if ($action !== 'unchanged') {
    $_SESSION['cart'][0]['quantity']++;
}
usleep(1_000 * (int) $_GET['workMs']);

$start = hrtime(true);
session_write_close();
$spent += hrtime(true) - $start;
echo json_encode(['nanoseconds' => $spent, 'id' => session_id(), 'changes' => $_SESSION['cart'][0]['quantity'] - 2]);
