// Orders of events that a real node shows only by chance.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import v8 from "node:v8";
import vm from "node:vm";
import { Lease } from "../dist/esm/src/lease.js";
import { fresh, scriptedNode } from "./scripted.mjs";
import { block, connect, folder, near, newCertificate, until } from "./servers.mjs";

async function setUp(t, options) {
  const node = await scriptedNode(t);
  const client = connect(t, node.url, options);
  const get = (key = "k", tenant = "t") => client.get(tenant, "user", key);
  const isNear = async (...names) => (await get(...names)).freshness.source === "near";
  const nextRead = () => until(() => node.held.shift());
  return { node, client, get, isNear, nextRead };
}

test("a drop deletes or replaces a copy, and creates none", async (t) => {
  const { node, client, get, isNear } = await setUp(t);
  await Promise.all([get("a"), get("b"), get("c")]);
  node.send("drop", { tenant: "t", kind: "user", key: "new", replacement: fresh(1) });
  node.send("drop", { tenant: "t", kind: "user", key: "a" });
  node.send("drop", { tenant: "t", kind: "user", key: "b", replacement: fresh(2) });
  await until(() => client.stats().drops === 2);
  assert.equal((await get("b")).value, 2);
  assert.deepEqual(
    [await isNear("new"), await isNear("a"), await isNear("c")],
    [false, false, true],
  );
  node.send("drop", { tenant: "t" });
  await until(() => client.stats().copies === 0);
});

test("a late pong pauses the copies, and the end of the session deletes them", async (t) => {
  const { node, client, get, isNear } = await setUp(t);
  await Promise.all([near(get), get("other")]);
  node.pong.leaseMs = 0;
  await until(async () => !(await isNear()));
  node.pong.leaseMs = 60_000;
  await near(get);
  assert.ok(await isNear("other"));
  node.events.end();
  await until(() => client.stats().bytes === 0);
  assert.ok(!(await isNear()));
});

test("a lease and a copy count from their requests", async (t) => {
  const { node, get, isNear, nextRead } = await setUp(t);
  await get("other");
  node.held = [];
  const [answer, read] = [get(), await nextRead()];
  await sleep(300);
  node.held = undefined;
  node.answer(read, 1, { keepMs: 250n });
  await answer;
  assert.ok(!(await isNear()));

  const { send } = node;
  node.send = (name, ...rest) => setTimeout(send, name === "pong" ? 400 : 0, name, ...rest);
  node.pong.leaseMs = 350;
  await until(async () => !(await isNear()));
  for (const end = performance.now() + 300; performance.now() < end; ) assert.ok(!(await isNear()));
});

test("no copy counts after a blocked event loop or a suspended machine", async (t) => {
  const { node, client, get, isNear } = await setUp(t);
  node.pong.leaseMs = 500;
  const authorize = () => client.authorize("t", "crm.leads.create", "u");
  await Promise.all([near(get), near(authorize)]);
  block(510);
  for (const { freshness } of await Promise.all([get(), authorize()]))
    assert.equal(freshness.source, "memory");
  await near(get);
  const later = Date.now() + 3_600_000;
  t.mock.method(Date, "now", () => later);
  assert.ok(!(await isNear()));
  await near(get);
  assert.equal((await authorize()).freshness.source, "memory");
});

test("a watch passes on no proof from before a sleep of the machine", async (t) => {
  const cert = newCertificate();
  const node = await scriptedNode(t, { cert, key: readFileSync(`${folder}/tenantry.key`) });
  const client = connect(t, node.url, { tls: { ca: cert, servername: "localhost" } });
  let streams = 0;
  node.watch = async function* () {
    const position = Buffer.from([++streams]);
    for (let i = 0; i < 2; i++) yield { position, what: { case: "proof", value: {} } };
  };
  const watch = client.watch("t", { proofs: true });
  const first = (await watch.next()).value;
  const later = Date.now() + 3_600_000;
  t.mock.method(Date, "now", () => later);
  assert.notEqual((await watch.next()).value.position, first.position);
  await watch.return();
});

test("a caller that joins a sent read takes only a kept result", async (t) => {
  for (const keepMs of [0n, 60_000n]) {
    const { node, client, get, nextRead } = await setUp(t);
    node.held = [];
    const [first, read] = [get(), await nextRead()];
    const joined = [get(), get()];
    node.held = undefined;
    node.answer(read, "old", { keepMs });
    assert.equal((await first).value, "old");
    for (const answer of joined) assert.equal((await answer).value, keepMs ? "old" : "k");
    assert.equal(client.stats().sessionReads, keepMs ? 1 : 2);
  }
});

test("a release in one spelling voids the open reads in another", async (t) => {
  const { node, get, isNear, nextRead } = await setUp(t);
  node.held = [];
  const first = get("k", "acme");
  node.answer(await nextRead(), 1, { keepMs: 0n });
  await first;
  const now = performance.now.bind(performance);
  let later = 30_000;
  t.mock.method(performance, "now", () => now() + later);
  const [second, read] = [get("k", "ACME"), await nextRead()];
  later = 61_000; // only the first spelling expires
  await until(() => node.released.includes("acme"));
  node.held = undefined;
  node.answer(read, 1, { tenant: "acme" });
  await second;
  assert.ok(!(await isNear("k", "ACME")));
});

test("a decision sees a change that arrives while it waits", async (t) => {
  const { node, client, nextRead } = await setUp(t);
  await client.permits("t", "crm.leads.create", "u");
  await client.getCreditCost("t", "crm.leads.create");
  node.held = [];
  const [decision, read] = [client.authorize("t", "crm.leads.create", "u"), await nextRead()];
  const replacement = fresh({ status: "suspended", roles: [] });
  node.send("drop", { tenant: "t", kind: "user-status", key: "u", replacement });
  node.answer(read, { availableCredits: 9 });
  assert.equal((await decision).reasons[0]?.code, "user_inactive");
});

test("a blocked event loop turns no decision into a unary call", async (t) => {
  const { node, client, get } = await setUp(t);
  await get();
  node.held = [];
  client.authorize("t", "crm.leads.create", "u", { timeoutMs: 600 }).catch(() => {});
  await new Promise(setImmediate);
  block(250);
  await sleep(5);
  assert.equal(client.stats().unaryCalls, 0);
});

test("a tenant whose reads hang blocks no other", async (t) => {
  const { node, get } = await setUp(t, { nearCache: undefined });
  const held = [];
  node.held = held;
  const slow = Promise.all(Array.from({ length: 1100 }, (_, i) => get(i, "slow")));
  const other = get();
  await until(() => held.some((read) => read.tenant === "t"));
  assert.equal(held.length, 1001);
  node.held = undefined;
  for (const read of held) node.answer(read, 1);
  await Promise.all([slow, other]);
});

test("a node that freezes while the connection is full counts as silent", async (t) => {
  const { node, client, get } = await setUp(t);
  await get();
  await new Promise((frozen) => {
    node.afterPing = () => new Promise(() => frozen());
  });
  for (let i = 0; i < 1000; i++) get(`${i}`.padEnd(500)).catch(() => {});
  await until(() => client.stats().sessions === 0);
});

test("only a second failure to read the ring is worth a line", async (t) => {
  const seen = [];
  const { node, get } = await setUp(t, {
    logger: { warn: (line) => seen.push([node.connections, line]) },
  });
  node.pong.epoch = 1n; // this node has no unary calls
  await get();
  const [connections, line] = await until(() => seen[0]);
  assert.match(line, /cannot read the ring/);
  assert.ok(connections >= 3, "the session and two attempts");
});

test("with unknown rules, the client reads but does not decide", async (t) => {
  const { node, client, get } = await setUp(t);
  const authorize = () => client.authorize("t", "crm.leads.create", "u");
  await near(authorize);
  node.pong.rules = 3;
  await until(() =>
    authorize().then(
      () => false,
      () => client.stats().unaryCalls > 0,
    ),
  );
  await near(get);
});

test("tokens share nothing, and four get sessions", async (t) => {
  let token;
  const { node, client, get, isNear } = await setUp(t, { token: async () => token });
  for (token of ["a", "b", "c", "d\n"])
    assert.deepEqual([await isNear(), await isNear()], [false, true]);
  assert.deepEqual(node.tokens, ["Bearer a", "Bearer b", "Bearer c", "Bearer d"]);
  for (token of ["a", "b", "c", "d\n"]) await get();
  token = "e";
  await assert.rejects(get()); // this node has no unary calls
  assert.match(client.log.join(), /only 4 tokens/);
  await near(get); // in the place of an idle token
  assert.equal(client.stats().sessions, 4);
});

test("the bound holds, keeps a hot copy, and releases tenants", async (t) => {
  const bytes = 30_000;
  const { node, client, get, isNear } = await setUp(t, { nearCache: { tenants: ["t*"], bytes } });
  let hits = 0;
  for (let i = 0; i < 100; i++) {
    await get("k", `t${i}`);
    hits += await isNear();
    assert.ok(client.stats().bytes <= bytes);
  }
  assert.ok(hits > 95 && client.stats().evictions > 50 && node.released.length > 50);
  assert.deepEqual([await isNear("k", "other"), await isNear("k", "other")], [false, false]);
});

test("a near cache that is too small says so at the start", async (t) => {
  for (const [bytes, isKept] of [
    [64, false],
    [8192, true],
  ]) {
    const { node, client } = await setUp(t, { nearCache: { tenants: ["*"], bytes } });
    const { respond } = node;
    const yes = { case: "authorize", value: { allowed: true, rules: 4, freshness: { state: 1 } } };
    node.respond = (read) => (read.item ? respond(read) : { answer: yes });
    assert.equal(/^tenantry: nearCache.bytes is 64, too small/.test(client.log.join()), !isKept);
    for (let i = 0; i < 2; i++) assert.ok(await client.allowed("t", "crm.leads.create", "u"));
    assert.equal(client.stats().localDecisions, isKept ? 1 : 0);
  }
});

test("a copy has the freshness of its read", async (t) => {
  const { node, get, nextRead } = await setUp(t);
  node.held = [];
  for (const more of [{}, { node: "far", version: 0n, token: Buffer.from("\n\0é\n") }]) {
    const [first, read] = [get(more.node), await nextRead()];
    node.answer(read, 1, { result: { value: Buffer.from("1"), freshness: { state: 1, ...more } } });
    const want = { ...(await first).freshness, source: "near", ageMs: 0 };
    assert.deepEqual({ ...(await get(more.node)).freshness, ageMs: 0 }, want);
  }
});

test("the estimate of memory is close to the heap", async (t) => {
  v8.setFlagsFromString("--expose-gc");
  const gc = vm.runInNewContext("gc");
  const heap = () => gc() ?? process.memoryUsage().heapUsed;
  const { client } = await setUp(t, { timeoutMs: 120_000 });
  for (let first = 0; first < 1500; first += 50) {
    await Promise.all(Array.from({ length: 50 }, (_, i) => client.authorize(first + i, "x", "u")));
  }
  heap();
  await sleep(50); // finalizers and the last calls free memory that belongs to no copy
  const [{ bytes, copies }, full] = [client.stats(), heap()];
  assert.equal(copies, 6000);
  await client.close();
  await sleep(50);
  const ratio = (full - heap()) / bytes;
  assert.ok(ratio > 0.5 && ratio < 1.2, `the heap is ${ratio} times the estimate`);
});

test("a timeout, a signal, and close each end a call", async (t) => {
  const { node, client, get, nextRead } = await setUp(t);
  await near(get);
  node.held = [];
  const open = get("open");
  await nextRead();
  await assert.rejects(client.get("t", "user", "open", { timeoutMs: 20 }), {
    code: "unavailable",
    message: new RegExp(`${node.url} in 20 ms`),
  });
  await assert.rejects(client.get("t", "user", "b", { signal: AbortSignal.timeout(5) }), {
    name: "TimeoutError",
  });
  await Promise.all([assert.rejects(open, { reason: "closed" }), client.close()]);
  await assert.rejects(get(), { reason: "closed" });
  await until(() => node.events.writableEnded);
});

test("a token function that fails or hangs gives an error", async (t) => {
  const { url } = await scriptedNode(t);
  for (const token of [
    () => assert.fail(),
    async () => assert.fail(),
    () => new Promise(() => {}),
    "a\nsecret",
    7,
  ]) {
    const client = connect(t, url, { token, timeoutMs: 20 });
    await assert.rejects(client.get("t", "user", "k"), {
      code: "unavailable",
      message: /token(?!.*secret)/s,
    });
  }
});

test("a decision takes no inputs from a second session", async (t) => {
  const nodes = [await scriptedNode(t), await scriptedNode(t)];
  const client = connect(t, nodes[0].url, { nodes: nodes.map(({ url }) => url) });
  await client.get("t", "user", "k");
  await until(() => client.stats().sessions === 2);
  for (const node of nodes) node.held = [];
  const answer = client.permits("t", "crm.leads.create", "u");
  const first = await until(() => nodes.find(({ held }) => held.length > 0));
  nodes.find((node) => node !== first).held = undefined;
  first.answer(first.held.shift(), { status: "active", roles: ["sales"] });
  await until(() => first.held.length > 0);
  first.events.end();
  await assert.rejects(answer, { code: "unavailable" }); // these nodes cannot decide
});

test("a current read takes no copy, joins no read, and refuses another answer", async (t) => {
  const { node, client, get, nextRead } = await setUp(t);
  const current = (key) => client.get("t", "user", key, { current: true });
  const result = (freshness) => ({ result: { value: Buffer.from("2"), freshness } });
  await near(get);
  node.held = [];
  const earlier = get("open");
  const open = await nextRead();
  for (const key of ["k", "open"]) {
    const asked = current(key);
    node.answer(await nextRead(), 0, result({ state: 1, current: true }));
    assert.equal((await asked).value, 2);
  }
  node.answer(open, 1);
  await earlier;

  const refused = assert.rejects(current("k"), { code: "unavailable" }); // it has no unary calls
  node.answer(await nextRead(), 0, result({ state: 1 }));
  await refused;
});

test("a node whose pong lacks a field gives no inputs for a decision", async (t) => {
  const cert = newCertificate();
  const node = await scriptedNode(t, { cert, key: readFileSync(`${folder}/tenantry.key`) });
  node.pong.takesQuestions = false;
  node.authorize = () => ({ allowed: true, rules: 2, freshness: { state: 1 } });
  node.batchGet = () => ({ results: [{ value: Buffer.from("1"), freshness: { state: 1 } }] });
  const client = connect(t, node.url, { tls: { ca: cert, servername: "localhost" } });
  await assert.rejects(client.authorize("t", "crm.leads.create", "u"), { reason: "old_node" });
  await until(async () => (await client.get("t", "user", "k")) && client.log.length > 0);
  assert.match(client.log.join(), /too old for this library; upgrade it to 0\.8\.0/);
  assert.equal(client.stats().sessionReads, 0);
});

test("with confirm_no, only a usable answer of a node replaces a no", async (t) => {
  const cert = newCertificate();
  const node = await scriptedNode(t, { cert, key: readFileSync(`${folder}/tenantry.key`) });
  const records = [];
  const onDecision = ({ outcome, local }) => records.push([outcome, local === true]);
  const tls = { ca: cert, servername: "localhost" };
  const client = connect(t, node.url, { tls });
  const ask = (options) => client.authorize("t", "other", "ann", options);
  await near(ask);
  assert.equal(client.stats().unaryCalls, 0);
  const yes = { allowed: true, rules: 4, freshness: { state: 1 } };
  node.authorize = () => yes;
  node.pong.confirmNo = true;
  await until(async () => (await ask()).allowed);

  const before = client.stats().unaryCalls;
  assert.ok(await client.allowed("t", "crm.leads.create", "ann"));
  const faults = [
    () => ({ ...yes, freshness: { state: 3 } }),
    () => ({ ...yes, rules: 3 }),
    () => Promise.reject(new Error("refused")),
    () => new Promise(() => {}),
  ];
  for (const [i, fault] of faults.entries()) {
    node.authorize = fault;
    assert.equal(await client.allowed("t", "other", `without-a-copy-${i}`), false);
  }
  assert.equal(client.stats().unaryCalls, before + faults.length);
  assert.equal((await ask({ timeoutMs: 1 })).allowed, false);
  assert.equal((await ask({ signal: AbortSignal.timeout(10) })).allowed, false);

  const recording = connect(t, node.url, { tls, onDecision });
  for (const [answer, want] of [
    [() => yes, ["yes", false]],
    [() => ({ ...yes, allowed: false, freshness: { state: 3 } }), ["no", false]],
    ...faults.map((fault) => [fault, ["no", true]]),
  ]) {
    node.authorize = answer;
    // On a busy machine, an answer may come too late to count.
    await until(async () => {
      await recording.allowed("t", "other", "ann");
      assert.deepEqual(records.splice(0), [want]);
      return true;
    });
  }
});

test("a value follows its drop, unless an unknown answer came between", async (t) => {
  const { node, client, get, nextRead } = await setUp(t);
  const drop = (key, replacement) =>
    node.send("drop", { tenant: "t", kind: "user", key, replacement });
  await Promise.all([get("a"), get("b")]);
  for (const key of ["unread", "a", "b"]) drop(key);
  await until(() => client.stats().copies === 0);
  node.held = [];
  const asked = get("a");
  node.answer(await nextRead(), 3, { keepMs: 0n });
  await asked;
  for (const key of ["unread", "a", "b"]) drop(key, fresh(2));
  await until(() => client.stats().copies > 0);
  assert.equal((await get("b")).value, 2);
  assert.equal(client.stats().copies, 1);
});

test("a free operation waits for no balance", async (t) => {
  const { node, client } = await setUp(t);
  const drop = (kind, key, replacement) =>
    node.send("drop", { tenant: "t", kind, key, replacement });
  const question = ["t", "crm.leads.list", "u"];
  await client.authorize(...question);
  drop("credit-config", "crm.leads.list", fresh({ cost: 0 }));
  await until(() => client.stats().drops === 1);
  assert.equal((await client.authorize(...question)).available, "100");
  drop("credit-balance", "u");
  drop("role", "sales"); // the next call reads it, and only it
  await until(() => client.stats().drops === 3);
  const before = client.stats();
  assert.equal(await client.allowed(...question), true);
  assert.equal(await client.allowed(...question), true);
  assert.equal(client.stats().sessionReads, before.sessionReads + 1);
  assert.equal(client.stats().localDecisions, before.localDecisions + 1);
  assert.equal((await client.authorize(...question)).available, "100");
});

test("an idle client leaves out pings, and keeps its copies", { timeout: 60_000 }, async (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  let now = performance.now();
  t.mock.method(performance, "now", () => now);
  const { mock: pings } = t.mock.method(Lease.prototype, "ping");
  const { mock: pongs } = t.mock.method(Lease.prototype, "renew");
  const { get, isNear } = await setUp(t);
  const countPings = async (ticks) => {
    const before = pings.callCount();
    for (let i = 0; i < ticks; i++) {
      now += 250;
      t.mock.timers.tick(250);
      await new Promise(setImmediate);
      await until(() => pongs.callCount() === pings.callCount());
    }
    return pings.callCount() - before;
  };
  await get();
  assert.equal(await countPings(7), 7);
  assert.equal(await countPings(10), 5);
  assert.equal(await isNear(), true);
  assert.equal(await countPings(4), 4);
});
