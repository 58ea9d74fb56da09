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

const freshness = { state: "fresh", ageMs: 0, node: "n", version: "12", token: "A".repeat(52) };
const offer = (value, keepMs = 3_600_000) => ({
  entry: { json: JSON.stringify(value), freshness },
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

test("53,000 inputs take at most 16 MiB", () => {
  const size = 10 * fullSize(100);
  assert.ok(size <= 16 << 20, `${size} bytes`);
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
    budget.sweep(7_200_000);
    assert.deepEqual([stats.bytes, stats.copies, tenants.size], [0, 0, 0]);
  }
});
