<?php
// php ask.php PORT: uses PHP's sessions as an application would, and prints phpredis' version and the results as JSON.
set_error_handler(fn ($level, $message) => throw new ErrorException($message));
$port = (int) $argv[1];
ini_set('session.save_handler', 'redis');
ini_set('session.save_path', "tcp://127.0.0.1:$port");

/** Runs one request of the session with this id. Returns what the page returns. */
function visit(string $id, callable $page): mixed
{
    session_id($id);
    session_start();
    $result = $page();
    session_write_close();
    return $result;
}

$nameOf = fn ($id) => visit($id, fn () => $_SESSION['name'] ?? null);
$id = session_create_id();
visit($id, fn () => $_SESSION = ['name' => 'Zoë', 'cart' => ['tea']]);
$got['signIn'] = $nameOf($id);
visit($id, fn () => $_SESSION['cart'][] = 'cake');
$got['change'] = visit($id, fn () => $_SESSION['cart']);

$redis = new Redis();
$redis->connect('127.0.0.1', $port);
$redis->expire("PHPREDIS_SESSION:$id", 600);
$nameOf($id);
$got['renew'] = $redis->ttl("PHPREDIS_SESSION:$id") > 600;

$rotated = visit($id, fn () => session_regenerate_id(true) ? session_id() : null);
$got['rotate'] = [$nameOf($id), $nameOf($rotated)];
visit($rotated, 'session_destroy');
$got['signOut'] = $nameOf($rotated);

echo json_encode(['version' => phpversion('redis'), 'got' => $got]);
