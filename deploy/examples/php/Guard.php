<?php

declare(strict_types=1);

namespace Tenantry;

use InvalidArgumentException;
use Redis;
use RedisException;
use RuntimeException;
use Throwable;

/**
 * Asks the nodes for a decision, over the Redis protocol. After a timeout, phpredis keeps its socket
 * open, so the next user could get this user's answer. The guard closes the socket after any
 * exception, and tests it before each check. docs/languages.md shows how to call it.
 */
final class Guard
{
    private const DEADLINE = 5.0; // seconds for a decision
    private const SILENCE = 1.0; // seconds for a node's sign of life

    /** @param list<string> $addresses Each is HOST:PORT, or tls://HOST:PORT. */
    public function __construct(private readonly array $addresses, private readonly string $token)
    {
        $invalid = preg_grep('~^(tls://)?[^/@,\s]+:\d+$~D', $addresses, PREG_GREP_INVERT);
        if ($addresses === [] || $invalid !== []) {
            throw new InvalidArgumentException('name each node as HOST:PORT or tls://HOST:PORT');
        }
    }

    /**
     * @throws InvalidArgumentException No tenant can have this name. Answer 400.
     * @throws RuntimeException There is no decision. Answer 503.
     */
    public function allows(
        int|string $tenant,
        string $operation,
        int|string $user,
        bool $current = false,
    ): bool {
        $question = [(string) $tenant, $operation, (string) $user];
        if ($current) {
            $question[] = 'CURRENT';
        }
        $end = hrtime(true) / 1e9 + self::DEADLINE;
        $needsFresh = false;
        $problems = [];
        $untried = count($this->addresses);
        foreach ($this->addresses as $address) {
            $left = $end - hrtime(true) / 1e9;
            if ($left < self::SILENCE) {
                break;
            }
            $untried--;
            $seconds = $untried > 0 ? $left / 2 : $left; // leaves time for the next node
            try {
                $answer = $this->ask($address, $question, $seconds);
            } catch (RedisException $e) {
                $problem = $e->getMessage();
                $problems[] = "$address: $problem";
                if (str_starts_with($problem, 'ERR tenant:')) {
                    throw new InvalidArgumentException($problem);
                }
                if (str_starts_with($problem, 'THROTTLED')) {
                    break;
                }
                if (str_starts_with($problem, 'TRYAGAIN')) {
                    $needsFresh = true; // this node may know of a change that others have missed
                }
                continue;
            }
            if (!$needsFresh || $answer['freshness'] === 'fresh') {
                return $answer['allowed'] === 1;
            }
            $problems[] = "$address: the answer is {$answer['freshness']}";
        }
        throw new RuntimeException('no decision: ' . implode('; ', $problems));
    }

    /**
     * @param list<string> $question
     * @return array<string, mixed>
     */
    private function ask(string $address, array $question, float $seconds): array
    {
        $end = hrtime(true) / 1e9 + $seconds;
        $colon = strrpos($address, ':');
        $host = substr($address, 0, $colon);
        $port = (int) substr($address, $colon + 1);
        $redis = new Redis();
        // Each @ keeps frameworks from turning a warning into another kind of exception.
        @$redis->pconnect($host, $port, self::SILENCE, 'tenantry', 0, self::SILENCE);
        try {
            $redis->setOption(Redis::OPT_MAX_RETRIES, 0);
            $redis->setOption(Redis::OPT_READ_TIMEOUT, self::SILENCE);
            // After a timeout in auth(), close() would open a socket, and leave a reply in it.
            @$redis->rawCommand('AUTH', $this->token);
            // A request that died may have left a reply too. The echo reveals that.
            $echo = bin2hex(random_bytes(8));
            if (@$redis->rawCommand('ECHO', $echo) !== $echo) {
                throw new RedisException('the connection is out of step');
            }
            $redis->setOption(Redis::OPT_READ_TIMEOUT, max(0.1, $end - hrtime(true) / 1e9));
            $reply = @$redis->rawCommand('TENANTRY.AUTHORIZE', ...$question);
            $redis->setOption(Redis::OPT_READ_TIMEOUT, self::SILENCE); // for the next pconnect
            $answer = is_array($reply) ? array_column(array_chunk($reply, 2), 1, 0) : [];
            if (!isset($answer['allowed'], $answer['freshness'])) {
                throw new RedisException($redis->getLastError() ?? 'the reply is not a decision');
            }
            return $answer;
        } catch (Throwable $e) {
            @$redis->close();
            throw $e;
        }
    }
}
