// All inputs of a tenant and their renewals, from a real node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { atOnce, connect, startNode, startOrigin, until } from "./servers.mjs";

const CREATE = "crm.leads.create";
const origin = await startOrigin("--kinds=saas");

test("one decision brings the inputs of other users, and changes reach them", async (t) => {
  // A list of exactly ten items may be a first page, so it would have no roster.
  await origin.put("123/credit-configs/eleventh", '{"creditCost":1}');
  const node = await startNode(origin, { kinds: { preset: "saas" } });
  const client = connect(t, node.url);
  await client.allowed(123, CREATE, "user-1");
  await until(() => client.stats().copies > client.stats().sessionReads + 10);
  const local = (operation) => atOnce((o) => client.authorize(123, operation, "user-2", o));
  assert.equal((await until(() => local(CREATE))).allowed, true);
  assert.equal((await until(() => local("crm.leads.unpriced"))).cost, "0");
  await origin.put("123/credit-configs/crm.leads.unpriced", '{"creditCost":7}');
  await until(async () => (await client.checkCredits(123, "crm.leads.unpriced")).cost === "7");
});

test("a copy in use outlives its first end without a read", async (t) => {
  const overrides = { role: { ttl: "4s" } };
  const node = await startNode(origin, { kinds: { preset: "saas", overrides } });
  const client = connect(t, node.url);
  let last = { reads: 0, at: 0 };
  await until(async () => {
    await client.get(123, "role", "admin");
    const { sessionReads, drops } = client.stats();
    const reads = sessionReads + drops;
    if (reads !== last.reads) last = { reads, at: performance.now() };
    return performance.now() - last.at > 5000;
  });
  assert.equal(client.stats().copies, 1);
});
