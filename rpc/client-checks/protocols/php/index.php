<?php

// A page for "php -S". It asks the guard of the manual about each user in the query, and prints
// the answers. With "die", the fake node ends the request between a question and its reply.

declare(strict_types=1);

require getenv('GUARD');

// Frameworks turn warnings into exceptions.
set_error_handler(static function (int $level, string $message): bool {
    if ((error_reporting() & $level) !== 0) {
        throw new ErrorException($message);
    }
    return true;
});

if (isset($_GET['die'])) {
    set_time_limit(60);
    $_GET['users'] = 'process-' . getmypid();
}

$answers = [];
foreach (explode(',', $_GET['users']) as $user) {
    try {
        $token = $_GET['token'] ?? getenv('TENANTRY_TOKEN');
        $guard = new Tenantry\Guard(explode(',', $_GET['nodes']), $token);
        $tenant = $_GET['tenant'] ?? 123;
        $isAllowed = $guard->allows($tenant, 'crm.leads.create', $user, isset($_GET['current']));
        $answers[] = $isAllowed ? 'yes' : 'no';
    } catch (InvalidArgumentException $e) {
        $answers[] = "invalid ({$e->getMessage()})";
    } catch (RuntimeException $e) {
        $answers[] = "error ({$e->getMessage()})";
    }
}
echo implode(' ', $answers);
