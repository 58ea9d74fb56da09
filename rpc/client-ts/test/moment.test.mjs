// A decision takes the copies of one moment. Without them, a node decides.

import assert from "node:assert/strict";
import { test } from "node:test";
import { fresh, scriptedNode } from "./scripted.mjs";
import { connect, until } from "./servers.mjs";

const QUESTION = ["t", "crm.leads.create", "u"];
const PERIOD_MS = 250;

/** The node denies each question, and `unkept` names the kind whose reads leave no copy. */
async function setUp(t, options) {
  const node = await scriptedNode(t);
  const { respond } = node;
  const no = { rules: 4, freshness: { state: 1 } };
  node.log = [];
  node.respond = (read) => {
    const { item, question } = read;
    node.log.push(item?.kind ?? "question");
    if (!item) return { answer: { case: question.case, value: { ...no, results: [{}] } } };
    return { ...respond(read), digest: 7n, ...(item.kind === node.unkept && { keepMs: 0n }) };
  };
  const client = connect(t, node.url, options);
  await client.get("t", "user", "k");
  /** Returns what the node got for some decisions. */
  const costOf = async (decisions, question = QUESTION) => {
    node.log = [];
    for (let i = 0; i < decisions; i++) await client.permits(...question);
    return node.log.join(" ");
  };
  return { node, client, costOf };
}

/** Stops the clock, and returns a function that moves it. */
function stopClock(t) {
  let now = performance.now();
  t.mock.method(performance, "now", () => now);
  return (ms) => {
    now += ms;
  };
}

for (const kind of ["user-status", "role", "credit-config", "credit-balance"]) {
  const isLocal = kind === "credit-balance";
  test(`${isLocal ? "the library" : "a node"} decides without a copy of a ${kind}`, async (t) => {
    for (const ask of [
      (client) => client.authorize(...QUESTION),
      async (client) => (await client.authorizeMany("t", ["crm.leads.create"], "u"))[0],
    ]) {
      const { node, client } = await setUp(t);
      node.unkept = kind;
      assert.equal((await ask(client)).allowed, isLocal);
    }
  });
}

test("a fetched input ends with its drop", async (t) => {
  const { node, client } = await setUp(t);
  node.held = [];
  const decision = client.permits(...QUESTION);
  node.answer(await until(() => node.held.shift()), { status: "active", roles: ["sales"] });
  const role = await until(() => node.held.shift());
  node.held = undefined;
  // One commit moves the user out of the role, and gives that role the permission.
  node.send("drop", { tenant: "t", kind: "user-status", key: "u" });
  node.answer(role, { permissions: ["*"] });
  assert.equal((await decision).allowed, false);
});

test("reads that leave no copy pause, and each period has one try", async (t) => {
  const { node, costOf } = await setUp(t);
  const skip = stopClock(t);
  node.unkept = "role";
  assert.equal(await costOf(3), "user-status role question question question");
  skip(PERIOD_MS);
  assert.equal(await costOf(3), "role question question question");
  node.unkept = undefined;
  skip(PERIOD_MS);
  assert.equal(await costOf(3), "role");
});

test("a value that follows ends a pause", async (t) => {
  const { node, client, costOf } = await setUp(t);
  stopClock(t);
  await costOf(1);
  const role = { tenant: "t", kind: "role", key: "sales" };
  node.send("drop", role);
  await until(() => client.stats().drops === 1);
  node.unkept = "role";
  assert.equal(await costOf(2), "role question question");
  node.send("drop", { ...role, replacement: fresh({ permissions: [] }, { digest: 7n }) });
  await client.get("t", "user", "fence");
  assert.equal(await costOf(1), "");
});

test("pauses keep no other tenant from loading", async (t) => {
  const { node, costOf } = await setUp(t);
  stopClock(t);
  node.unkept = "user-status";
  for (let i = 0; i < 100; i++) {
    assert.equal(await costOf(1, [`t${i}`, "crm.leads.create", "u"]), "user-status question");
  }
});

test("a tiny near cache reads little in vain", async (t) => {
  const { node, client } = await setUp(t, { nearCache: { tenants: ["*"], bytes: 1 } });
  stopClock(t);
  node.log = [];
  for (let i = 0; i < 200; i++) await client.permits(`t${i}`, "crm.leads.create", "u");
  const reads = node.log.filter((what) => what !== "question").length;
  assert.ok(reads <= 64, `${reads} reads`);
});
