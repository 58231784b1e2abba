<?php

// A page for php-pages.ts. It answers with the nanoseconds that it has spent on its session, including loading the
// client. Query: `client` (a directory, or empty for PHP's files), `kask`, `id`, `rows` and `action`.

declare(strict_types=1);

use Kask\KaskClient;
use Kask\KaskSessionHandler;

['client' => $client, 'kask' => $url, 'id' => $id, 'rows' => $rows, 'action' => $action] = $_GET;

$start = hrtime(true);
if ($client !== '') {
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

$start = hrtime(true);
session_write_close();
echo json_encode(['nanoseconds' => $spent + hrtime(true) - $start, 'id' => session_id()]);
