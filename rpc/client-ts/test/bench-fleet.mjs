// An application of BenchmarkFleet in cmd/tenantry/measure, with the arguments, input, and output
// of cmd/tenantry/measure/fleet.

import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { createClient } from "@tenantry/client";

const [url, way] = process.argv.slice(2);
const nearCache = way === "copies" ? { tenants: ["*"] } : undefined;
const client = createClient({ nodes: [url], nearCache, timeoutMs: 60_000 });
const { timeOrigin } = performance;
const now = () => Math.round(1000 * (timeOrigin + performance.now()));

for await (const line of createInterface({ input: process.stdin })) {
  const before = client.stats().localDecisions;
  const report = { allowed: [], began: [], took: [] };
  let reached = 0;
  for (const { at, tenant, operation, user } of JSON.parse(line)) {
    // A timer may fire early, which must not cause a second one for the same time.
    if (at > reached) await sleep(Math.max(0, at - now()) / 1000); // sleep: paces the load
    reached = at;
    const began = now();
    try {
      report.allowed.push(way === "nothing" ? null : await client.allowed(tenant, operation, user));
    } catch {
      report.allowed.push(null);
    }
    report.took.push(now() - began);
    report.began.push(began);
  }
  console.log(JSON.stringify({ ...report, local: client.stats().localDecisions - before }));
}
