<?php // Signs users up, and gives each a bonus in a task.
declare(strict_types=1);

function answer(int $status, mixed $body): never {
    http_response_code($status);
    header('Content-Type: application/json');
    exit(json_encode($body) . "\n");
}

function query(string $sql, array $values = []): PDOStatement {
    static $db;
    $db ??= new PDO(getenv('DATABASE_DSN'));
    $statement = $db->prepare($sql);
    $statement->execute($values);
    return $statement;
}

function signed(string $body): bool {
    [$id, $time] = [$_SERVER['HTTP_WEBHOOK_ID'] ?? '', $_SERVER['HTTP_WEBHOOK_TIMESTAMP'] ?? ''];
    $key = base64_decode(substr(getenv('SWITCHYARD_PUSH_SECRET'), strlen('whsec_'))) ?: throw new Exception('no secret');
    $expected = 'v1,' . base64_encode(hash_hmac('sha256', "$id.$time.$body", $key, true));
    $signatures = explode(' ', $_SERVER['HTTP_WEBHOOK_SIGNATURE'] ?? '');
    return abs(time() - (int) $time) <= 300 && array_filter($signatures, fn($s) => hash_equals($expected, $s));
}

ini_set('display_errors', '0'); // Otherwise PHP answers an exception with 200, which completes the task.
switch ("$_SERVER[REQUEST_METHOD] $_SERVER[REQUEST_URI]") {
    case 'GET /users':
        answer(200, query('SELECT name, credit FROM users ORDER BY name LIMIT 100')->fetchAll(PDO::FETCH_ASSOC));
    case 'POST /users':
        $name = $_POST['name'] ?? '';
        if (!is_string($name) || !preg_match('/^\P{Cc}{1,100}$/uD', $name)) answer(400, 'name must have 1 to 100 characters');
        query('BEGIN');
        $id = query("SELECT switchyard_outbox.add('shop', 'bonus', ?)", [json_encode(['name' => $name])])->fetchColumn();
        if (!query('INSERT INTO users (name) VALUES (?) ON CONFLICT DO NOTHING', [$name])->rowCount()) {
            query('ROLLBACK'); // The task is gone too.
            answer(409, 'that name is taken');
        }
        query('COMMIT');
        answer(201, ['task' => $id]);
    case 'POST /tasks':
        $body = file_get_contents('php://input');
        if (!signed($body)) answer(401, 'wrong signature');
        $task = json_decode($body, true);
        if ($task['kind'] !== 'bonus' || !is_string($task['json']['name'] ?? null)) {
            header('Switchyard-Outcome: dead'); // A retry would not help.
            answer(422, 'not a bonus for a name');
        }
        query('BEGIN');
        if (query('SELECT switchyard_outbox.first_time(?)', [$task['id']])->fetchColumn()) { // A task can arrive twice.
            query('UPDATE users SET credit = credit + 100 WHERE name = ?', [$task['json']['name']]);
        }
        query('COMMIT');
        answer(200, ['bonus' => 100]);
}
answer(404, 'try /users');
