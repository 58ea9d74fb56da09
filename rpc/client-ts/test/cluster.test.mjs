// The client against three protected nodes. The tests run in order, and the last ones end nodes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import {
  complaints,
  connect,
  fetchWithTls,
  near,
  newCertificate,
  newProtection,
  startDocumentedNginx,
  startNode,
  startOrigin,
  stop,
  until,
} from "./servers.mjs";

const tenants = Array.from({ length: 20 }, (_, i) => `tenant-${`${i + 1}`.padStart(4, "0")}`);
const origin = await startOrigin();
const { protect, access } = newProtection();
const first = await startNode(origin, protect());
const joins = protect({ cluster: { join: [first.gossip], drain_linger: "300ms" } });
const nodes = [first, ...(await Promise.all([startNode(origin, joins), startNode(origin, joins)]))];
const tls = { ca: newCertificate() };

function ring(tenant) {
  const url = `${first.url}/tenantry.v1.ClusterService/GetRing`;
  const headers = { "content-type": "application/json", authorization: `Bearer ${access.token}` };
  return fetchWithTls(url, { method: "POST", headers, ...access.tls }, JSON.stringify({ tenant }));
}
await until(async () => (await ring()).ring.members.length === 3);

/** Calls with and without copies during a fault. Each call must succeed. */
async function survives(t, urls, fault) {
  const clients = [connect(t, urls, access), connect(t, urls, { ...access, nearCache: undefined })];
  const pass = () =>
    Promise.all(
      clients.flatMap((c) =>
        tenants.map(async (tenant) => {
          assert.deepEqual((await c.getRolePermissions(tenant, "admin")).value, ["crm.*"]);
          assert.ok((await c.permits(tenant, "crm.leads.create", "user-1")).allowed);
        }),
      ),
    );
  await pass();
  let over = false;
  const load = async () => {
    for (; !over; await sleep(50)) await pass();
  };
  await Promise.all([
    load(),
    fault().finally(() => {
      over = true;
    }),
  ]);
  await pass();
}

test("each tenant goes to its primary, unless routing is off", async (t) => {
  const routed = connect(t, first.url, access);
  const plain = connect(t, first.url, { ...access, route: false });
  for (const tenant of tenants) {
    const [primary] = (await ring(tenant)).owners;
    let user = 0; // a new user makes the client choose again
    await until(async () => (await routed.permits(tenant, "x", user++)).freshness.node === primary);
    await plain.permits(tenant, "x", "user-1");
  }
  // The session of a node that stalls does not count.
  assert.equal(await until(() => plain.stats().sessions), 1);
});

test("with members out of reach, copies work and one line says why", async (t) => {
  const a = await startNode(origin);
  const b = await startNode(origin, { cluster: { join: [a.gossip] } });
  t.after(() => Promise.all([stop(a.process), stop(b.process)]));
  const c = connect(t, await startDocumentedNginx(b), { tls }); // the members have no TLS
  await Promise.all(tenants.map((tenant) => near(() => c.get(tenant, "role", "admin"))));
  await until(() => complaints(c).length > 0); // calls do not wait for a slow ring or member
  assert.equal(complaints(c).length, 1);
  assert.match(complaints(c)[0], /cannot reach the member at https:\/\/127/);
});

test("the certificates of members need only the configured name", async (t) => {
  const files = { cert: "tenantry.pem", key: "tenantry.key" };
  const config = (join) => ({ tls: files, cluster: { join, tls: { ...files, ca: files.cert } } });
  const a = await startNode(origin, config([]));
  const b = await startNode(origin, config([a.gossip]));
  t.after(() => Promise.all([stop(a.process), stop(b.process)]));
  const c = connect(t, `https://localhost:${a.port}`, { tls, nearCache: undefined });
  let i = 0; // both own each tenant, so only a direct call gets an answer of b
  await until(async () => (await c.permits(tenants[i++ % 20], "x", 1)).freshness.node === b.name);
  await until(() => c.get(tenants[i++ % 20], "role", "admin").then(() => c.stats().sessions === 3));
});

test("a restart costs no call", (t) =>
  survives(t, nodes[1].url, () => stop(nodes[1].process, "SIGTERM").then(nodes[1].start)));

test("a frozen node costs no call", async (t) => {
  t.after(() => nodes[2].process.kill("SIGCONT"));
  await survives(t, [nodes[2].url, first.url], () => sleep(1200, nodes[2].process.kill("SIGSTOP")));
});

test("a killed node costs no call, and a watch goes on", async (t) => {
  const urls = nodes.map((node) => node.url);
  const client = connect(t, urls, access);
  const watch = client.watch(123, { proofs: true, signal: AbortSignal.timeout(60_000) });
  await watch.next();
  const [primary] = (await ring("123")).owners;
  await survives(t, urls, () => stop(nodes.find((node) => node.name === primary).process));
  await origin.put("123/roles/viewer", '{"permissions":["x"]}');
  for await (const event of watch) if (event.type === "reset" || event.key === "viewer") return;
  assert.fail("the watch ended");
});
