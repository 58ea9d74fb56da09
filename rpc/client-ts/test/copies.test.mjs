// The near cache without a session, under loads that a node would take too long to serve.

import assert from "node:assert/strict";
import { test } from "node:test";
import { newStats } from "../dist/backend.js";
import { Budget } from "../dist/budget.js";
import { TenantCopies } from "../dist/copies.js";

let seed = 1;
function random(n) {
  seed = (seed * 48271) % 2147483647;
  return seed % n;
}

const freshness = { state: "fresh", ageMs: 0, node: "n", version: "12" };
const token = Buffer.alloc(39);
const offer = (value, keepMs = 3_600_000) => ({
  entry: { json: JSON.stringify(value), freshness },
  token,
  since: 0,
  keepMs,
});

function nearCache(bytes) {
  const [stats, log, tenants] = [newStats(), [], new Map()];
  const budget = new Budget(bytes, stats, { warn: (line) => log.push(line) });
  const session = { node: "n", terms: {}, lease: { holds: () => true }, release() {} };
  const open = (name) => {
    if (tenants.has(name)) return tenants.get(name);
    const copies = new TenantCopies(name, session, budget, () => tenants.delete(name));
    tenants.set(name, copies);
    budget.add(copies);
    return copies;
  };
  /** Keeps the missing entries, and reports whether there were none. */
  const read = (tenant, ...entries) => {
    const inputs = tenants.get(`tenant-${tenant}`)?.inputs();
    const missing = entries.filter(([kind, key]) => !inputs?.get(kind, key));
    for (const [kind, key, value] of missing) {
      open(`tenant-${tenant}`).put(kind, key, key, offer(value));
    }
    return missing.length === 0;
  };
  // A tenant has 20 users, 3 roles, and 10 costs.
  const decide = (tenant, user = random(20), operation = random(10)) =>
    read(
      tenant,
      ["user-status", `user-${user}`, { roles: [`role-${user % 3}`], status: "active" }],
      ["role", `role-${user % 3}`, { permissions: ["crm.leads.*", "crm.contacts.read"] }],
      ["credit-config", `crm.leads.create${operation}`, { cost: operation }],
      ["credit-balance", `user-${user}`, { availableCredits: 20 * tenant + user }],
    );
  /** Returns the share of local decisions. */
  const play = (decisions, tenant) => {
    let local = 0;
    for (let i = 0; i < decisions; i++) local += decide(tenant());
    return local / decisions;
  };
  return { stats, log, tenants, budget, open, read, decide, play };
}

function fullSize(tenants) {
  const { stats, decide } = nearCache(2 ** 30);
  for (let i = 0; i < 20 * tenants; i++) decide(Math.floor(i / 20), i % 20, i % 10);
  assert.equal(stats.copies, 53 * tenants);
  return stats.bytes;
}

/** Draws the tenant of rank r with a weight of 1/r. */
function zipf(tenants) {
  const lots = Array.from({ length: tenants }, (_, i) =>
    Array(Math.round(20_000 / (i + 1))).fill(i),
  );
  const all = lots.flat();
  return () => all[random(all.length)];
}

test("53,000 inputs take at most 20 MiB", () => {
  const size = 10 * fullSize(100);
  assert.ok(size <= 20 << 20, `${size} bytes`);
});

// With half of 200 tenants, the best choice answers 88.2 %.
test("half the room keeps the busy tenants, and the log names a size that fits", async () => {
  const [full, tenant] = [fullSize(200), zipf(200)];
  const { stats, log, budget, play } = nearCache(full / 2);
  play(30_000, tenant);
  const local = play(20_000, tenant);
  assert.ok(local > 0.86, `${local} of the decisions are local`);
  assert.ok(stats.neededBytes >= full && stats.neededBytes <= 2 * full, `${stats.neededBytes}`);
  const quiet = () => 199 - tenant();
  play(40_000, quiet);
  assert.ok(play(10_000, quiet) > 0.8, "after the load has turned");
  await null;
  assert.equal(log.length, 1);
  assert.match(log[0], /raise nearCache.bytes to \d+ \(\d MiB\)$/);
  budget.sweep(performance.now() + 600_000);
  assert.ok(stats.neededBytes > 0);
  budget.sweep(performance.now() + 1_200_000);
  assert.equal(stats.neededBytes, 0);
});

test("a large tenant keeps its hot copies, and a scan asks for no room", () => {
  const { stats, read } = nearCache(100_000);
  let hits = 0;
  for (let i = 0; i < 10_000; i++) {
    read(0, ["user", `once-${i}`, i]);
    hits += read(0, ["user", `hot-${i % 50}`, i]);
  }
  assert.ok(hits > 9000, `${hits} hits`);
  assert.equal(stats.neededBytes, 0);
});

for (const [name, bytes] of Object.entries({ "nearly full": 8 << 20, "half empty": 16 << 20 })) {
  test(`a flood of wrong keys evicts nothing from a cache that is ${name}`, () => {
    const { stats, open, play } = nearCache(bytes);
    const hash = (i) => String(i).padStart(64, "0");
    const keep = (tenant, kind, key, value) => {
      open(tenant).put(kind, key, key, offer(value));
      return open(tenant).answer(kind, key);
    };
    play(1000, () => random(20));
    for (let i = 0; i < 20_000; i++) keep("_directory", "api-key", hash(i), { id: i, org: 1 });
    for (let i = 20_000; i < 80_000; i++) keep("_directory", "api-key", hash(i));
    assert.equal(stats.evictions, 0);
    assert.ok(stats.copies < 25_000, `${stats.copies} copies`);
    assert.equal(keep("_directory", "api-key", hash(0)), undefined, "a deleted key");
    assert.ok(keep("_directory", "credit-config", "free"), "an absent input of decisions");
    assert.ok(keep("tenant-0", "config", "unset"), "an absence of another tenant");
    open("_directory").drop("api-key", hash(20_000));
    assert.ok(keep("_directory", "api-key", hash(80_000)), "a drop frees room");
  });
}

test("no copy outlives its drop, and all bytes come back", () => {
  for (let pass = 0; pass < 200; pass++) {
    const limit = 1 + random(12_000);
    const { stats, tenants, budget, open } = nearCache(limit);
    const versions = new Map();
    const current = (tenant, key) => ({ cost: versions.get(tenant + key.toLowerCase()) ?? 0 });
    for (let step = 0; step < 60; step++) {
      const [tenant, asked] = ["xyz"[random(3)], "aAbB"[random(4)]];
      const [key, choice] = [asked.toLowerCase(), random(8)];
      if (choice < 3) versions.set(tenant + key, step % 3);
      const next = offer(current(tenant, key), 3_600_000 * (1 + random(2)));
      if (choice === 0) tenants.get(tenant)?.drop("", "");
      else if (choice === 1) tenants.get(tenant)?.drop("credit-config", key);
      else if (choice === 2) tenants.get(tenant)?.drop("credit-config", key, next);
      else if (choice === 3) budget.sweep(3_600_000);
      else open(tenant).put("credit-config", key, asked, next);
      assert.ok(stats.bytes <= limit);
      for (const [name, copies] of tenants) {
        for (const spelling of "aAbB") {
          const entry = copies.read("credit-config", spelling);
          if (entry) assert.deepEqual(JSON.parse(entry.json), current(name, spelling));
        }
      }
    }
    budget.sweep(3 * 3_600_000);
    assert.deepEqual([stats.bytes, stats.copies, tenants.size], [0, 0, 0]);
  }
});

/** Stops the clock. The test sets `now`. */
function stopClock(t) {
  const clock = { now: 0 };
  performance.now = () => clock.now;
  t.after(() => delete performance.now);
  return clock;
}

const extra = (kind, key, offer) => ({ kind, key, toOffer: () => offer });

const renewal = (digests, keepMs) => ({
  digests,
  agesMs: digests.map(() => 0),
  keepMs: digests.map(() => keepMs),
});

test("a renewal revives a copy for 10 s, and shortens none", (t) => {
  const clock = stopClock(t);
  for (const late of [9999, 10_000]) {
    const copies = nearCache(1 << 20).open("t");
    copies.put("user", "k", "k", { ...offer(1, 1000), digest: 7n });
    clock.now = 1000 + late;
    assert.equal(copies.answer("user", "k"), undefined);
    copies.sweep(clock.now);
    for (const ms of [1000, 1]) copies.renew(renewal([7n], ms), clock.now, clock.now);
    clock.now += 999;
    assert.equal(copies.answer("user", "k")?.freshness.ageMs, late < 10_000 ? 999 : undefined);
  }
});

test("an idle tenant takes no renewal, and the sweep closes it", (t) => {
  stopClock(t);
  const copies = nearCache(1 << 20).open("t");
  copies.put("user", "k", "k", { ...offer(1, 1000), digest: 7n });
  copies.sweep(999);
  for (const now of [999, 1000]) copies.renew(renewal([7n], 1000), now, now);
  assert.ok(copies.read("user", "k", 1998));
  assert.equal(copies.read("user", "k", 1999), undefined);
  copies.sweep(11_000);
  assert.ok(copies.closed);
});

test("a cold tenant with one call outlasts its second read", (t) => {
  stopClock(t);
  const copies = nearCache(1 << 20).open("t");
  copies.put("user", "k", "k", { ...offer(1, 10_000), digest: 7n });
  copies.sweep(11_000);
  copies.renew(renewal([7n], 300_000), 12_000, 12_000);
  assert.ok(copies.read("user", "k", 60_000));
});

test("without room, only a copy with a hit since its last renewal is renewed", (t) => {
  stopClock(t);
  const copies = nearCache(10_000).open("t");
  for (const [i, key] of ["never", "once", "twice"].entries()) {
    copies.put("user", key, key, { ...offer("x".repeat(2000), 1000), digest: BigInt(i + 1) });
  }
  for (const key of ["once", "twice"]) copies.answer("user", key);
  copies.renew(renewal([1n, 2n, 3n], 1000), 100, 100);
  copies.answer("user", "twice");
  copies.renew(renewal([1n, 2n, 3n], 1000), 200, 200);
  const age = (key) => copies.read("user", key, 200).freshness.ageMs;
  assert.deepEqual(["never", "once", "twice"].map(age), [200, 100, 0]);
});

test("with inputs, rosters, and renewals, a decision sees only granted, current values", (t) => {
  const clock = stopClock(t);
  const kind = "credit-config";
  const keys = ["a", "ab", "b", "c"];
  let hits = 0;
  for (let pass = 0; pass < 900; pass++) {
    const limit = 2000 + random(4000);
    const { stats, budget, open } = nearCache(limit);
    const [values, digests, ends] = [new Map(), new Map(), new Map()];
    /** Returns the node's offer for a key, or for the roster. */
    const grant = (key) => {
      const json = key
        ? values.get(key)
        : ["", ...keys.filter((k) => values.get(k)), ""].join("\n");
      if (!digests.has(key + json)) digests.set(key + json, BigInt(digests.size + 1));
      const keepMs = 1 + random(20_000);
      ends.set(key, Math.max(ends.get(key) ?? 0, clock.now + keepMs));
      return {
        entry: { json, freshness },
        since: clock.now,
        keepMs,
        digest: digests.get(key + json),
      };
    };
    for (let step = 0; step < 100; step++) {
      clock.now += random(2000);
      const [copies, key, choice] = [open("t"), keys[random(4)], random(6)];
      const some = ["", ...keys].filter(() => random(2));
      if (choice < 3) values.set(key, [undefined, '{"cost":1}', '{"cost":2}'][random(3)]);
      if (choice === 0) copies.drop(kind, key);
      if (choice === 1) copies.drop(kind, key, grant(key));
      if (choice === 2) copies.put(kind, key, key, grant(key));
      const { evictions } = stats;
      if (choice === 3) copies.add(some.map((k) => extra(kind, k, grant(k))));
      if (choice === 4) {
        const offers = some.map(grant).sort((a, b) => Number(a.digest - b.digest));
        const keepMs = offers.map((o) => o.keepMs);
        copies.renew({ ...renewal(offers.map((o) => o.digest)), keepMs }, clock.now, clock.now);
      }
      if (choice === 5) budget.sweep(clock.now);
      assert.ok(stats.bytes <= limit && stats.evictions === evictions);
      // Only some keys, so that other events meet inputs in the backlog.
      for (const asked of keys.filter(() => random(3) === 0)) {
        const input = copies.inputs().get(kind, asked);
        if (!input) continue;
        hits++;
        assert.equal(input.json, values.get(asked));
        assert.ok(clock.now < ends.get(asked) || (!input.json && clock.now < ends.get("")));
      }
    }
    budget.sweep(clock.now + 60_000);
    assert.deepEqual([stats.bytes, stats.copies], [0, 0]);
  }
  assert.ok(hits > 20_000, `${hits} hits`);
});

test("a call, a renewal, and a reset each see the inputs that came just before", (t) => {
  stopClock(t);
  const copies = nearCache(1 << 20).open("t");
  const add = (key) => copies.add([extra("role", key, { ...offer(1, 1000), digest: 7n })]);
  add("called");
  assert.ok(copies.answer("role", "called"));
  add("renewed");
  copies.renew(renewal([7n], 2000), 0, 0);
  assert.ok(copies.read("role", "renewed", 1999));
  add("reset");
  copies.drop("", "");
  assert.equal(copies.answer("role", "reset"), undefined);
});

// The cache begins with a copy of the value 1. An answer may not be kept. The value 0 has no
// digest.
for (const [name, events, want] of [
  ["the value follows its drop", "drop, value 2", "2"],
  ["a caller has seen it", "drop, answer 2, answer 2, value 2", "2"],
  ["the answer overtakes the drop", "answer 2, drop, value 2", "2"],
  ["a caller has seen another", "drop, answer 3, value 2", undefined],
  ["a further drop proves nothing", "drop, answer 3, drop, value 2", undefined],
  ["the seen value comes later", "drop, answer 3, value 2, value 3", "3"],
  ["a slow answer is older", "drop, answer 3, answer 2, value 2", undefined],
  ["the answer has no digest", "drop, answer 0, value 2", undefined],
  ["the inputs have the seen value", "drop, answer 2, input 2", "2"],
  ["the inputs have another", "drop, answer 3, input 2", undefined],
]) {
  test(`which value fills a vacancy: ${name}`, () => {
    const copies = nearCache(2 ** 20).open("t");
    copies.put("role", "r", "r", offer(1));
    for (const [what, value] of events.split(", ").map((event) => event.split(" "))) {
      const next = value && { ...offer(Number(value)), digest: BigInt(value) };
      if (what === "answer") copies.put("role", "r", "r", { ...next, keepMs: 0 });
      else if (what === "input") copies.add([{ kind: "role", key: "r", toOffer: () => next }]);
      else copies.drop("role", "r", next);
    }
    assert.equal(copies.read("role", "r")?.json, want);
  });
}

test("a small cache keeps the inputs of a rare tenant until its decision", () => {
  const { decide, play } = nearCache(40_000);
  play(1000, () => random(20));
  decide(99, 0, 0);
  assert.ok(decide(99, 0, 0));
});
