import { Redis } from "ioredis";

/** Publishes an event once. It fails if Redis does not acknowledge it within a second. */
export type Send = (channel: string, event: string) => Promise<unknown>;

/**
 * Replaces the connection twice a second while there are events. An older one could stay at a Redis
 * that the nodes have left. It stays only if no new one opens, as when DNS fails.
 */
export function connectBus(url: string): Send {
  let redis: Redis | undefined;
  let renewal: Promise<void> | undefined;

  async function renew(): Promise<void> {
    const next = new Redis(url, { lazyConnect: true, retryStrategy: null, disconnectTimeout: 0 });
    next.on("error", (error) => console.error(`Redis: ${error.message}`));
    try {
      await withTimeout(next, next.connect());
      redis?.disconnect();
      redis = next;
    } catch {
      next.disconnect();
    }
    const pause = redis?.status === "ready" ? 500 : 0;
    setTimeout(() => {
      renewal = undefined;
    }, pause);
  }

  return async (channel, event) => {
    renewal ??= renew();
    await renewal;
    if (!redis) throw new Error("no connection to Redis");
    return withTimeout(redis, redis.publish(channel, event));
  };
}

/** Ends a connection that does not answer within a second. It could be silent for minutes. */
function withTimeout<T>(connection: Redis, answer: Promise<T>): Promise<T> {
  const timer = setTimeout(() => connection.disconnect(), 1000);
  return answer.finally(() => clearTimeout(timer));
}
