<?php

// Calls methods of session handlers. Input: {clients: [options of KaskClient], handlers: [[client, prefix, secret]],
// calls: [[handler, method, arguments]]}. Output: an array of results. {"unsigned": true} in a list of secrets is Signature::None.

declare(strict_types=1);

use Kask\KaskClient;
use Kask\KaskException;
use Kask\KaskSessionHandler;
use Kask\Signature;

require __DIR__ . '/../../../clients/php/autoload.php';

$input = json_decode(stream_get_contents(STDIN), true, 512, JSON_THROW_ON_ERROR);
$secretOf = static fn (mixed $it): mixed => $it === ['unsigned' => true] ? Signature::None : $it;
$clients = array_map(static fn (array $options): KaskClient => new KaskClient(...$options), $input['clients']);
$handlers = array_map(
    static fn (array $it): KaskSessionHandler => new KaskSessionHandler(
        $clients[$it[0]],
        $it[1],
        is_array($it[2]) ? array_map($secretOf, $it[2]) : $it[2],
    ),
    $input['handlers'],
);
$results = [];
foreach ($input['calls'] as [$handler, $method, $arguments]) {
    try {
        $results[] = $handlers[$handler]->$method(...$arguments);
    } catch (KaskException $thrown) {
        $results[] = ['threw' => $thrown::class, 'message' => $thrown->getMessage()] + get_object_vars($thrown);
    }
}
echo json_encode($results, JSON_THROW_ON_ERROR);
