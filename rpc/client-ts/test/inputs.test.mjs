// All inputs of a tenant, rosters, and renewals, in orders that the test chooses.

import assert from "node:assert/strict";
import { test } from "node:test";
import { fresh, scriptedNode } from "./scripted.mjs";
import { atOnce, connect, until } from "./servers.mjs";

const MINUTE = 60_000;
const copy = (kind, key, value, more) => ({
  kind,
  key,
  value: Buffer.from(key ? JSON.stringify(value) : `\n${value.join("\n")}\n`),
  keepMs: 10 * MINUTE,
  ...more,
});
const STATUS = { status: "active", roles: ["r"] };
const ALL = [
  copy("user-status", "ann", STATUS),
  copy("user-status", "bob", STATUS),
  copy("role", "r", { permissions: ["*"] }, { version: 0n, token: Buffer.from("\n\0") }),
  copy("credit-config", "run", { cost: 1 }),
  copy("credit-config", "", ["run", "listed"], { ageMs: MINUTE }),
  copy("credit-balance", "ann", { availableCredits: 1 }),
  copy("credit-balance", "", ["ann"]),
];

/** All reads wait for the test. */
async function setUp(t, bytes) {
  const node = await scriptedNode(t);
  node.held = [];
  node.pong.leaseMs = 600 * MINUTE;
  const nearCache = { tenants: ["*"], bytes };
  const client = connect(t, node.url, { nearCache, timeoutMs: 60 * MINUTE });
  const nextRead = () => until(() => node.held.shift());
  /** Answers the read of a get. The client has then handled all earlier events. */
  const serve = async (tenant, kind, key, more) => {
    const asked = client.get(tenant, kind, key).catch((error) => error);
    const read = await nextRead();
    node.answer(read, "served", more);
    await asked;
    return read;
  };
  const send = (name, event) => {
    node.send(name, { tenant: "t", ...event });
    return serve("t", "user", "fence", { result: { error: { code: "invalid_argument" } } });
  };
  const now = performance.now.bind(performance);
  let skipped = 0;
  t.mock.method(performance, "now", () => now() + skipped);
  const skip = (ms) => {
    skipped += ms;
  };
  return { node, client, nextRead, serve, send, skip };
}

test("inputs before the result spare the second wave, and later decisions all reads", async (t) => {
  const { node, client, nextRead } = await setUp(t);
  const first = client.allowed("T", "run", "ann");
  const reads = [await nextRead(), await nextRead(), await nextRead()];
  assert.equal(reads[0].item.kind, "user-status");
  assert.ok(reads.every((read) => read.allInputs) && node.renewals);
  node.send("inputs", { tenant: "t", readId: reads[0].id, copies: ALL });
  const values = [STATUS, { availableCredits: 1 }, { cost: 1 }];
  for (const [i, read] of reads.entries()) node.answer(read, values[i], { tenant: "t" });
  assert.equal(await first, true);

  assert.equal(await client.allowed("T", "run", "bob"), false);
  const { reasons, freshness } = await client.authorize("T", "ru", "bob");
  assert.deepEqual(
    reasons.map(({ code }) => code),
    ["operation_not_configured", "balance_unknown"],
  );
  assert.ok(freshness.ageMs >= MINUTE);
  const role = (await client.get("T", "role", "r")).freshness;
  assert.deepEqual([role.version, role.token, role.node], ["0", "CgA", "scripted"]);
  const { sessionReads, localDecisions, copies, drops } = client.stats();
  assert.deepEqual([sessionReads, localDecisions, copies, drops], [3, 2, ALL.length, 0]);
});

test("late inputs reach each spelling, and replace no valid copy", async (t) => {
  const { client, serve, send } = await setUp(t);
  const read = await serve("t", "role", "r");
  assert.deepEqual([read.keep, read.allInputs], [true, false]);
  await serve("T", "user", "k", { tenant: "t" });
  await send("inputs", { readId: read.id, copies: ALL });
  await send("inputs", { tenant: "other", readId: read.id, copies: ALL });
  await until(() => client.stats().copies === 2 * ALL.length + 1);
  assert.equal((await client.get("t", "role", "r")).value, "served");
  assert.equal(await atOnce((o) => client.allowed("T", "run", "ann", o)), true);
});

test("no inputs count after a release", async (t) => {
  const { node, client, nextRead, serve, send, skip } = await setUp(t);
  await serve("acme", "user", "k", { keepMs: 0n });
  skip(30_000);
  client.permits("ACME", "run", "ann").catch(() => {});
  const read = await nextRead();
  skip(31_000); // only the first spelling expires
  await until(() => node.released.includes("acme"));
  await send("inputs", { tenant: "acme", readId: read.id, copies: ALL });
  assert.equal(await atOnce((o) => client.permits("ACME", "run", "ann", o)), undefined);
});

test("inputs end at three quarters of the size, and evict nothing", async (t) => {
  const { client, nextRead, serve, send } = await setUp(t, 20_000);
  await serve("t", "user", "k");
  const sizes = [15_000, 6000, 6000, 9000, ...Array(100).fill(1)];
  const copies = sizes.map((size, i) => copy("credit-balance", `${i}`, "x".repeat(size)));
  await send("inputs", { copies });
  await until(() => client.stats().copies > 1);
  const { bytes, evictions } = client.stats();
  assert.ok(bytes >= 15_000 && bytes < 15_500, `${bytes} bytes`);
  assert.equal(evictions, 0);
  client.permits("t", "run", "ann").catch(() => {});
  const read = await nextRead();
  assert.deepEqual([read.keep, read.allInputs], [true, false]);
});

test("a roster answers no get, no listed key, and no invalid key", async (t) => {
  const { client, serve, send } = await setUp(t);
  await serve("t", "user", "k");
  await send("inputs", { copies: ALL });
  const invalid = { code: "invalid_argument" };
  for (const key of ["", "..", "a\n", "run\nlisted", "\ud800", "é".repeat(257)]) {
    await assert.rejects(client.get("t", "credit-config", key), invalid);
    await assert.rejects(client.allowed("t", key, "ann"), invalid);
    await assert.rejects(client.checkCredits("t", key), invalid);
    await assert.rejects(client.checkCredits("t", "run", { userId: key }), invalid);
  }
  assert.equal(await atOnce((o) => client.allowed("t", "new", "ann", o)), false);
  assert.equal(await atOnce((o) => client.allowed("t", "listed", "ann", o)), undefined);
  assert.equal(await atOnce((o) => client.get("t", "credit-config", "new", o)), undefined);
});

test("a roster ends when an unlisted key may have an item", async (t) => {
  const { client, serve, send } = await setUp(t);
  const kind = "credit-config";
  const absence = (state) => ({ result: { error: { code: "not_found" }, freshness: { state } } });
  await serve("t", "user", "k");
  for (const [stays, event] of [
    [true, () => send("drop", { kind, key: "run" })],
    [true, () => send("drop", { kind: "credit-balance", key: "a" })],
    [true, () => serve("t", kind, "listed")],
    [true, () => serve("t", kind, "a", absence(1))],
    [true, () => serve("t", kind, "b", { result: { error: { code: "invalid_argument" } } })],
    [false, () => send("drop", { kind, key: "c" })],
    [false, () => send("drop", { kind, key: "a", replacement: fresh({ cost: 1 }) })],
    [false, () => send("drop", {})],
    [false, () => serve("t", kind, "d", { keepMs: 0n })],
    [false, () => serve("t", kind, "e", absence(3))],
  ]) {
    await send("inputs", { copies: ALL });
    await event();
    const answer = await atOnce((o) => client.checkCredits("t", "other", o));
    assert.equal(answer?.allowed, stays ? false : undefined, `${event}`);
  }
});

test("renewals prolong results, replacements, and inputs, until the tenant is idle", async (t) => {
  const { node, client, serve, send, skip } = await setUp(t);
  await serve("t", "role", "a", { digest: 1n });
  await serve("t", "role", "b", { digest: 2n });
  await serve("t", "role", "changed", { digest: 3n });
  await send("drop", { kind: "role", key: "b", replacement: fresh(1, { digest: 4n }) });
  await send("drop", { kind: "role", key: "changed", replacement: fresh(1, { digest: 5n }) });
  await send("inputs", { copies: [copy("role", "c", 1, { digest: 2n ** 64n - 1n })] });
  const digests = [1n, 3n, 4n, 2n ** 64n - 1n];
  const each = (ms) => digests.map(() => ms);
  await send("renewal", { digests, agesMs: each(MINUTE), keepMs: each(20 * MINUTE) });
  await send("renewal", { digests: [5n], agesMs: [], keepMs: [20 * MINUTE] });
  skip(15 * MINUTE);
  const get = (key) => atOnce((o) => client.get("t", "role", key, o));
  for (const key of "abc") assert.ok((await get(key)).freshness.ageMs >= 16 * MINUTE, key);
  assert.equal(await get("changed"), undefined);
  assert.deepEqual([client.stats().drops, node.released], [2, []]);
  skip(22 * MINUTE);
  await until(() => node.released.includes("t"));
  assert.equal(client.stats().bytes, 0);
});

test("a renewal of an unknown tenant releases it", async (t) => {
  const { node, serve, send } = await setUp(t);
  await serve("t", "role", "a");
  await send("renewal", { tenant: "other", digests: [1n], agesMs: [0], keepMs: [MINUTE] });
  await until(() => node.released.length > 0);
  assert.deepEqual(node.released, ["other"]);
});
