// Checks a publisher behind a TCP balancer, with two real Redis servers.

import assert from "node:assert/strict";
import dns from "node:dns";
import net from "node:net";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { createClient } from "redis";
import { freePort, listen, start, until } from "./servers.mjs";

/** Starts a Redis with a subscriber, which collects the versions of a tenant's events. */
async function startRedis(t) {
  const port = await freePort();
  await start(port, "redis-server", ["--bind", "127.0.0.1", "--port", port, "--save", ""]);
  const subscriber = await createClient({ url: `redis://127.0.0.1:${port}` }).connect();
  t.after(() => subscriber.destroy());
  const versions = [];
  await subscriber.subscribe("crm:acme:users", (text) => versions.push(JSON.parse(text).version));
  return { port, versions };
}

/**
 * Leads each new connection to `target`. One that has lost data stays silent. Each host name leads
 * to the balancer, unless `lookup` answers in place of DNS.
 */
async function startBalancer(t, target) {
  const balancer = { target, drops: false, silenced: 0, lookup: undefined };
  const { lookup } = dns;
  t.mock.method(dns, "lookup", (_, ...rest) => (balancer.lookup ?? lookup)("127.0.0.1", ...rest));
  const server = net.createServer((client) => {
    const redis = net.connect(balancer.target.port, "127.0.0.1");
    let isSilent = false;
    const pipe = (from, to) => {
      from.on("data", (data) => {
        if (balancer.drops && !isSilent) balancer.silenced++;
        isSilent ||= balancer.drops;
        if (!isSilent) to.write(data);
      });
      from.on("error", () => {});
      from.on("close", () => to.destroy());
    };
    pipe(client, redis);
    pipe(redis, client);
  });
  balancer.port = new URL(await listen(t, server)).port;
  return balancer;
}

/**
 * `connect(host, port)` returns a function that publishes a version on crm:acme:users, in the order
 * of the calls, and resolves when Redis has acknowledged it.
 */
export function testPublisher(name, connect) {
  const options = { timeout: 60_000 };

  // The old server has a subscriber too, so the number of receivers shows no move.
  test(`${name} follows a move of Redis`, options, async (t) => {
    const old = await startRedis(t);
    const next = await startRedis(t);
    const balancer = await startBalancer(t, old);
    const publish = await connect("redis.test", balancer.port);
    await publish(1);
    balancer.target = next;
    let version = 1;
    let isLate = false;
    sleep(1000).then(() => {
      isLate = true;
    });
    while (!isLate) await publish(++version); // a busy connection must end too
    await publish(++version);
    await until(() => next.versions.includes(version), 10_000);
  });

  test(`${name} replaces silent connections`, options, async (t) => {
    const redis = await startRedis(t);
    const balancer = await startBalancer(t, redis);
    const publish = await connect("redis.test", balancer.port);
    await publish(1);
    balancer.drops = true;
    const published = Promise.all([publish(2), publish(3), publish(4)]);
    await until(() => balancer.silenced >= 3, 15_000); // two of them during their handshake
    balancer.drops = false;
    const repaired = performance.now();
    await published;
    t.diagnostic(`published ${Math.round(performance.now() - repaired)} ms after the repair`);
    await until(() => redis.versions.includes(4));
    assert.deepEqual([...new Set(redis.versions)], [1, 2, 3, 4]);
  });

  const outages = {
    fail: (done) => setImmediate(done, Object.assign(new Error("no DNS"), { code: "EAI_AGAIN" })),
    hang: () => {},
  };
  for (const [outage, answer] of Object.entries(outages)) {
    test(`${name} keeps its connection while lookups ${outage}`, options, async (t) => {
      const old = await startRedis(t);
      const next = await startRedis(t);
      const balancer = await startBalancer(t, old);
      const publish = await connect("redis.test", balancer.port);
      await publish(1);
      let lookups = 0;
      balancer.lookup = (...parameters) => {
        lookups++;
        answer(parameters.at(-1));
      };
      let version = 1;
      while (lookups < 2) await publish(++version);
      await until(() => old.versions.includes(version), 10_000);

      balancer.target = next;
      balancer.lookup = undefined;
      while (next.versions.length === 0) await publish(++version);
    });
  }
}
