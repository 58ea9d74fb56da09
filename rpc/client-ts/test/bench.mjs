// Prints the results of one benchmark in the format of "go test", for cmd/tenantry/measure/run.

import { setTimeout as sleep, setImmediate as turn } from "node:timers/promises";
import redis from "redis";
import { connect, near, startNode, startOrigin } from "./servers.mjs";

const [name, passes] = [process.argv[2], Number.parseInt(process.argv[3], 10)];
const forever = { after() {} };
const names = (n) => Array.from({ length: n }, (_, i) => `tenant-${`${i + 1}`.padStart(4, "0")}`);
const origin = await startOrigin("--tenants=1000");
const yardstick = () => redis.createClient({ url: `redis://${origin.redis}`, RESP: 3 }).connect();

/** Returns the CPU time of this process for one call, in µs. */
async function cpu(callers, calls, call) {
  const before = process.cpuUsage();
  let next = 0;
  const caller = async () => {
    while (next < calls) {
      await call(next++);
      if (next % 4096 === 0) await turn(); // for pongs
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  const { user, system } = process.cpuUsage(before);
  return (user + system) / calls;
}

/** Measures in turns. The first pass warms up. */
async function compare(row, ours, theirs) {
  for (let pass = 0; pass <= passes; pass++) {
    const line = `${row} 1 ${await ours()} ours-cpu-µs ${await theirs()} yardstick-cpu-µs`;
    if (pass > 0) console.log(line);
  }
}

const benchmarks = {
  // 64 callers read and parse profiles of 1,000 tenants, without copies.
  async BenchmarkNodeJSGet() {
    const client = connect(forever, (await startNode(origin)).url, { nearCache: undefined });
    const [other, tenants] = [await yardstick(), names(1000)];
    const get = (i) => client.get(tenants[i % 1000], "user", "user-1");
    await cpu(8, 1000, async (i) => other.set(tenants[i], (await get(i)).json));
    const calls = process.env.SMALL === "1" ? 1000 : 30_000;
    await compare(
      name,
      () => cpu(64, calls, get),
      () => cpu(64, calls, async (i) => JSON.parse(await other.get(tenants[i % 1000]))),
    );
  },

  // The time from the freeze of a node to the last answer from a copy.
  async BenchmarkNodeJSFreeze() {
    const node = await startNode(origin);
    const client = connect(forever, node.url, { timeoutMs: 100 });
    const permits = () => client.permits(123, "crm.leads.create", "user-1");
    let worst = 0;
    for (let pass = 0; pass < passes; pass++) {
      await near(permits);
      await sleep(300 + 250 * Math.random());
      node.process.kill("SIGSTOP");
      const frozen = performance.now();
      for (let asked = frozen; await permits().catch(() => false); asked = performance.now()) {
        worst = Math.max(worst, asked - frozen);
        await sleep(1);
      }
      node.process.kill("SIGCONT");
    }
    console.log(`${name} 1 ${worst} last-hit-ms`);
  },
};

await benchmarks[name]();
process.exit();
