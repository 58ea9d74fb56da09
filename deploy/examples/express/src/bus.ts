import { Redis } from "ioredis";

/** Publishes an event once. It fails unless Redis acknowledges it within a second. */
export type Send = (channel: string, event: string) => Promise<unknown>;

/**
 * Each connection takes events for half a second, and ends after one. An older one could stay at a
 * Redis that the nodes have left, or be silent for minutes.
 */
export function connectBus(url: string): Send {
  let current: Redis | undefined;

  function connect(): Redis {
    const redis = new Redis(url, { retryStrategy: null, disconnectTimeout: 0 });
    redis.on("error", (error) => console.error(`Redis: ${error.message}`));
    setTimeout(() => {
      current = undefined;
    }, 500);
    setTimeout(() => redis.disconnect(), 1000);
    return redis;
  }

  return (channel, event) => {
    current ??= connect();
    return current.publish(channel, event);
  };
}
