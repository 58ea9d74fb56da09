<?php

// Serves the replies that a healthy node does not give, each on its own port. It prints a line with
// each reply's name and address, and then "ready".

declare(strict_types=1);

$bulk = static fn (string $text): string => '$' . strlen($text) . "\r\n$text\r\n";
$decision = static function (int $allowed, string $freshness) use ($bulk): string {
    return "*4\r\n" . $bulk('allowed') . ":$allowed\r\n" . $bulk('freshness') . $bulk($freshness);
};
$replies = [
    'yes' => $decision(1, 'fresh'),
    'provisional' => $decision(1, 'provisional'),
    'stale' => "-TRYAGAIN the answer is yes, but it rests on stale values; retry in 1s\r\n",
    'no' => $decision(0, 'fresh'),
    'stale_no' => $decision(0, 'stale'),
    'error' => "-TRYAGAIN the origin is behind; retry in 1s\r\n",
    'throttled' => "-THROTTLED too many requests; retry in 1s\r\n",
    'text' => "+OK\r\n",
    'silent' => '',
    'behind' => $decision(1, 'fresh'), // a no with CURRENT
    'late' => '', // a stranger gets a no, and others a yes that comes only with the next reply
];

$listeners = [];
foreach (array_keys($replies) as $name) {
    $listeners[$name] = stream_socket_server('tcp://127.0.0.1:0');
    echo $name, ' ', stream_socket_get_name($listeners[$name], false), "\n";
}
echo "ready\n";

$sockets = [];
$names = [];
$owed = [];
while (true) {
    $readable = [...array_values($listeners), ...$sockets];
    $none = null;
    stream_select($readable, $none, $none, null);
    foreach ($readable as $socket) {
        $name = array_search($socket, $listeners, true);
        if ($name !== false) {
            $accepted = stream_socket_accept($socket);
            $sockets[(int) $accepted] = $accepted;
            $names[(int) $accepted] = $name;
            continue;
        }
        $id = (int) $socket;
        $header = @fgets($socket);
        if ($header === false) {
            unset($sockets[$id]);
            continue;
        }
        $words = [];
        while (count($words) < (int) substr($header, 1)) {
            fgets($socket); // the length
            $words[] = rtrim(fgets($socket));
        }
        if (str_starts_with($words[3] ?? '', 'process-')) {
            // PHP takes this signal for the end of max_execution_time, which runs no catch block.
            posix_kill((int) substr($words[3], strlen('process-')), SIGPROF);
        }
        $name = $names[$id];
        $reply = match (true) {
            $words[0] === 'AUTH' => "+OK\r\n",
            $words[0] === 'ECHO' => $bulk($words[1]),
            $name === 'behind' && in_array('CURRENT', $words, true) => $replies['no'],
            $name === 'late' && $words[3] === 'stranger' => $replies['no'],
            default => $replies[$name],
        };
        @fwrite($socket, ($owed[$id] ?? '') . $reply);
        $owed[$id] = $name === 'late' && $reply === '' ? $replies['yes'] : '';
    }
}
