// A contestant of the benchmarks in cmd/tenantry/measure. Its arguments are a JSON file with
// tenants and questions, and the URL of a node. For each line "WAY N" on its input, it answers the
// first N questions in one of the ways below, and prints a number. It fails on a wrong answer.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setImmediate as turn } from "node:timers/promises";
import { createClient } from "@tenantry/client";

const [file, url] = process.argv.slice(2);
const crowd = JSON.parse(readFileSync(file));
const toMap = (object) => new Map(Object.entries(object));
const tenants = toMap(crowd.tenants);
for (const tenant of tenants.values())
  for (const part in tenant) tenant[part] = toMap(tenant[part]);

const covers = (permission, operation) =>
  permission === operation ||
  (permission.endsWith("*") && operation.startsWith(permission.slice(0, -1)));

/**
 * The yardstick is what an application would write by hand. It is synchronous, so only the library
 * pays for a promise and an await in each decision.
 */
function mapAllows({ tenant, operation, user }) {
  const { users, roles, costs, balances } = tenants.get(tenant);
  const known = users.get(user);
  return (
    known.status === "active" &&
    known.roles.some((role) => roles.get(role).some((p) => covers(p, operation))) &&
    balances.get(user) >= costs.get(operation)
  );
}

function connect(bytes) {
  const nearCache = { tenants: ["*"], bytes };
  return createClient({ nodes: [url], nearCache, timeoutMs: 60_000, logger: { warn() {} } });
}

async function ask(client, questions, count, callers = 1) {
  let next = 0;
  const caller = async () => {
    while (next < count) {
      const q = questions[next++];
      const allowed = await client.allowed(q.tenant, q.operation, q.user);
      if (allowed !== q.allowed) assert.fail(JSON.stringify(q));
      if (next % 1024 === 0) await turn(); // for pongs
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
}

function cpu() {
  const { user, system } = process.cpuUsage();
  return user + system;
}

const client = connect(64 << 20);
let half;
const ways = {
  /** Prints the bytes of the copies. */
  async fill(count) {
    await ask(client, crowd.questions, count, 64);
    return client.stats().bytes;
  },
  /** Prints the CPU time so far in microseconds, like the next three. */
  async library(count) {
    await ask(client, crowd.questions, count);
    return cpu();
  },
  async authorize(count) {
    for (let i = 0; i < count; i++) {
      const q = crowd.questions[i];
      const { allowed } = await client.authorize(q.tenant, q.operation, q.user);
      if (allowed !== q.allowed) assert.fail(JSON.stringify(q));
      if (i % 1024 === 0) await turn(); // for pongs
    }
    return cpu();
  },
  /** Asks the first 200 questions in one call, N times. They must be about one user. */
  async menu(count) {
    const menu = crowd.questions.slice(0, 200);
    const operations = menu.map((q) => q.operation);
    for (let i = 0; i < count; i++) {
      const all = await client.authorizeMany(menu[0].tenant, operations, menu[0].user);
      if (menu.some((q, j) => all[j].allowed !== q.allowed)) assert.fail(JSON.stringify(all));
      await turn(); // for pongs
    }
    return cpu();
  },
  map(count) {
    for (let i = 0; i < count; i++) {
      const q = crowd.questions[i];
      if (mapAllows(q) !== q.allowed) assert.fail(JSON.stringify(q));
    }
    return cpu();
  },
  /** Prints how many decisions have asked a node so far. */
  async remote(count) {
    await ask(client, crowd.questions, count);
    return client.stats().remoteDecisions;
  },
  /** Asks the next skewed questions with half the room, and prints how many were local. */
  async half(count) {
    half ??= connect(client.stats().bytes / 2);
    const before = half.stats().localDecisions;
    const questions = crowd.skewed.splice(0, count).map((i) => crowd.questions[i]);
    await ask(half, questions, count, 8);
    return half.stats().localDecisions - before;
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [way, count] = line.split(" ");
  console.log(await ways[way](Number(count)));
}
