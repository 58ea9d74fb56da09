// Replicas that know different things, as after a restart or with a broken link to the database.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Code, ConnectError } from "@connectrpc/connect";
import { KnowledgeSchema } from "../dist/gen/tenantry/v1/cache_pb.js";
import { RULES } from "../dist/rules.js";
import { scriptedNode } from "./scripted.mjs";
import { connect, folder, near, newCertificate, until } from "./servers.mjs";

const cert = newCertificate();
const tls = { ca: cert, servername: "localhost" };
const OPERATION = "crm.leads.create";
const TOLERANT = { acceptStaleMs: 3_600_000 };

/** What a replica has: a state of freshness and a verdict, or its knowledge in an error. */
const knowledge = {
  fresh: { state: 1, allowed: true },
  suspended: { state: 1, allowed: false },
  grace: { state: 2, allowed: true },
  stale: { state: 3, allowed: true },
  "stale no": { state: 3, allowed: false },
  cold: { failure: { ofChange: false } },
  changed: { failure: { ofChange: true } },
  untold: { failure: undefined },
};

/** Returns the error of a call of its own. */
function toConnectError(failure) {
  const error = new ConnectError("the origin is unavailable", Code.Unavailable);
  const reason = Buffer.from("\n\x07connect");
  error.details.push({ type: "google.rpc.ErrorInfo", value: reason });
  if (failure) error.details.push({ desc: KnowledgeSchema, value: failure });
  return error;
}

async function startReplica(t, name) {
  const node = await scriptedNode(t, { cert, key: readFileSync(`${folder}/tenantry.key`) });
  node.pong.node = name;
  node.questions = 0;
  node.know = (how) => {
    const { state, allowed, failure } = knowledge[how];
    const freshness = { state, node: name };
    const error = { code: "unavailable", reason: "connect", knowledge: failure };
    const verdict = (operation) => ({ allowed: allowed && !node.denied?.includes(operation) });
    const responses = {
      authorize: ({ operation }) => ({ ...verdict(operation), freshness, rules: RULES }),
      authorizeMany: ({ operations }) => ({
        results: operations.map(verdict),
        freshness,
        rules: RULES,
      }),
    };
    const read = () => (state ? { value: Buffer.from("{}"), freshness } : { error });
    node.respond = ({ question }) => {
      if (question.case) node.questions++;
      if (!question.case || !state) return { result: read() };
      return { answer: { case: question.case, value: responses[question.case](question.value) } };
    };
    node.batchGet = ({ items }) => ({ results: items.map(read) });
    for (const [method, respond] of Object.entries(responses)) {
      node[method] = (request) => {
        node.questions++;
        if (state) return respond(request);
        throw toConnectError(failure);
      };
    }
    node.send("drop", { tenant: "t" });
  };
  return node;
}

/** Returns a client, and its two replicas in the order in which it prefers them. */
async function setUp(t, options) {
  const [a, b] = [await startReplica(t, "a"), await startReplica(t, "b")];
  const client = connect(t, [a.url, b.url], { tls, ...options });
  await client.get("early", "user", "ann");
  await until(() => client.stats().sessions === 2);
  const { freshness } = await client.get("t", "user", "ann");
  const [first, second] = freshness.node === "a" ? [a, b] : [b, a];
  for (const node of [a, b]) node.send("drop", { tenant: "early" });
  return { first, second, client };
}

/** Changes what replicas know, and waits until the client has their next pongs. */
async function tell(client, ...changes) {
  for (const [node, how] of changes) node.know(how);
  const twoPings = (node) =>
    new Promise((resolve) => {
      let left = 2;
      node.afterPing = () => void (--left === 0 && resolve());
    });
  await Promise.all(changes.map(([node]) => twoPings(node)));
  await until(() => client.stats().copies === 0);
}

/** Describes the outcome of a decision, which must be the same in a batch. */
async function decide(client) {
  const describe = (asked) =>
    asked.then(
      ({ allowed, freshness }) => `${freshness.state} ${allowed}`,
      (error) => error.code,
    );
  const one = await describe(client.authorize("t", OPERATION, "ann", TOLERANT));
  const all = client.authorizeMany("t", [OPERATION], "ann", TOLERANT);
  const many = await describe(all.then(([d]) => d));
  assert.equal(many, one);
  return one;
}

for (const [name, options] of [
  ["with copies", {}],
  ["without copies", { nearCache: undefined }],
]) {
  test(`a second replica replaces a weak outcome, ${name}`, async (t) => {
    const { first, second, client } = await setUp(t, options);
    for (const [a, b, want] of [
      ["stale", "fresh", "fresh true"],
      ["stale", "suspended", "fresh false"],
      ["stale", "grace", "provisional true"],
      ["stale", "cold", "stale true"],
      ["cold", "grace", "provisional true"],
      ["cold", "cold", "unavailable"],
      ["grace", "cold", "provisional true"],
      ["stale no", "fresh", "stale false"],
      ["changed", "suspended", "fresh false"],
      ["changed", "grace", "unavailable"],
      ["untold", "fresh", "fresh true"],
      ["untold", "grace", "unavailable"],
    ]) {
      await tell(client, [first, a], [second, b]);
      assert.equal(await decide(client), want, `${a}, then ${b}`);
    }
  });
}

test("a question tells the node which age it accepts", async (t) => {
  const node = await scriptedNode(t, { cert, key: readFileSync(`${folder}/tenantry.key`) });
  const seconds = [];
  node.authorize = ({ acceptStale }) => {
    seconds.push(acceptStale?.seconds);
    return { allowed: true, freshness: { state: 1 }, rules: RULES };
  };
  const client = connect(t, node.url, { tls, nearCache: undefined });
  for (const acceptStaleMs of [undefined, 0, 9000, Number.POSITIVE_INFINITY]) {
    await client.allowed("t", OPERATION, "ann", { acceptStaleMs });
  }
  assert.deepEqual(seconds, [undefined, undefined, 9n, 1_000_000_000n]);
});

test("reads ask a second replica", async (t) => {
  const { first, second, client } = await setUp(t);
  const describe = (result) => result.freshness?.state ?? result.code;
  for (const [a, b, want] of [
    ["stale", "fresh", "fresh"],
    ["stale", "grace", "stale"], // the first may know of a change
    ["cold", "grace", "provisional"],
    ["changed", "fresh", "fresh"],
    ["changed", "grace", "unavailable"],
  ]) {
    await tell(client, [first, a], [second, b]);
    const one = await client.get("t", "user", "ann").catch((error) => error);
    const [item] = await client.batchGet("t", [{ kind: "user", key: "ann" }]);
    assert.deepEqual([describe(one), describe(item)], [want, want], `${a}, then ${b}`);
  }
});

test("a retry allows no denied operation of a batch", async (t) => {
  const { first, second, client } = await setUp(t);
  first.denied = ["other"];
  await tell(client, [first, "stale"], [second, "fresh"]);
  const [yes, no] = await client.authorizeMany("t", [OPERATION, "other"], "ann", TOLERANT);
  assert.deepEqual([yes.allowed, no.allowed, no.freshness.state], [true, false, "stale"]);
});

test("only useless retries use up the budget", async (t) => {
  const { first, second, client } = await setUp(t);
  await tell(client, [first, "stale"], [second, "fresh"]);
  for (let i = 0; i < 100; i++) assert.equal(await decide(client), "fresh true");

  await tell(client, [second, "stale"]);
  second.questions = 0;
  const began = performance.now();
  for (let i = 0; i < 200; i++) assert.equal(await decide(client), "stale true");
  const allowed = 100 + (20 * (performance.now() - began)) / 1000;
  assert.ok(second.questions >= 100 && second.questions <= allowed, `${second.questions} retries`);
});

test("the first outcome outlasts a frozen second replica", async (t) => {
  const { first, second, client } = await setUp(t);
  await tell(client, [first, "stale"]);
  second.held = [];
  assert.equal((await client.authorize("t", OPERATION, "ann", TOLERANT)).freshness.state, "stale");
});

test("an outage asks the replica that gave the copies", async (t) => {
  const { first, second, client } = await setUp(t);
  first.pong.draining = true; // it restarts
  await near(async () => {
    const decision = await client.authorize("t", OPERATION, "ann");
    if (decision.freshness.node === second.pong.node) return decision;
    first.send("drop", { tenant: "t" });
    throw new Error("the copies have not moved yet");
  });
  first.pong.draining = false;

  await tell(client, [first, "cold"], [second, "grace"]);
  assert.equal(await decide(client), "provisional true");
  assert.equal(first.questions, 0);
});

test("copies leave a replica that is cut off", async (t) => {
  const { first, second, client } = await setUp(t);
  first.pong.unproven = true;
  await tell(client, [first, "grace"]);
  const decision = await near(() => client.authorize("t", OPERATION, "ann"));
  assert.equal(decision.freshness.node, second.pong.node);
});

test("behind a balancer, a question follows its reads", async (t) => {
  const [warm, cold] = [await startReplica(t, "warm"), await startReplica(t, "cold")];
  const client = connect(t, warm.url, { tls });
  await near(() => client.authorize("t", OPERATION, "ann"));
  warm.successor = cold;
  cold.events = warm.events;
  cold.know("cold");
  await tell(client, [warm, "grace"]);
  assert.equal(await decide(client), "provisional true");

  // If only the replica of the session is cut off, the balancer gets its chance.
  cold.know("fresh");
  warm.pong.unproven = true;
  await tell(client, [warm, "stale"]);
  assert.equal(await decide(client), "fresh true");
});

test("with confirm_no, a node decides a batch without any yes again", async (t) => {
  const node = await startReplica(t, "node");
  node.pong.confirmNo = true;
  const client = connect(t, node.url, { tls });
  const ask = async (...operations) =>
    (await client.authorizeMany("t", operations, "ann")).map(({ allowed }) => allowed);
  const results = [{ allowed: true }, { allowed: true }];
  node.authorizeMany = () => ({ results, freshness: { state: 1 }, rules: RULES });
  assert.deepEqual(await ask(OPERATION, "other"), [true, false]);
  assert.equal(client.stats().unaryCalls, 0);
  // On a busy machine, an answer may come too late to count.
  await until(async () => (await ask("other", "another")).every(Boolean));

  node.authorizeMany = () => ({ results, freshness: { state: 1 }, rules: RULES - 1 });
  assert.deepEqual(await ask("other", "another"), [false, false]);
});

/**
 * Starts three replicas, and returns a function that makes a call with a new client. Each request
 * gets the next outcome, whichever replica it reaches. An outcome names some knowledge. With
 * ": whole call", the error is not only one of an item.
 */
async function takeTurns(t) {
  let outcomes;
  let seen;
  const next = () => {
    const outcome = outcomes[seen.length];
    seen.push(outcome);
    const [how, scope] = outcome.split(": ");
    const { state, allowed, failure } = knowledge[how];
    return { state, failure, allowed, failsCall: scope === "whole call" };
  };
  const authorize = () => {
    const { state, failure, allowed } = next();
    if (!state) throw toConnectError(failure);
    return { allowed, freshness: { state }, rules: RULES };
  };
  const batchGet = () => {
    const { state, failure, failsCall } = next();
    if (failsCall) throw toConnectError(failure);
    if (state) return { results: [{ value: Buffer.from("{}"), freshness: { state } }] };
    return { results: [{ error: { code: "unavailable", reason: "connect", knowledge: failure } }] };
  };
  const urls = [];
  for (const name of ["a", "b", "c"]) {
    const node = await startReplica(t, name);
    Object.assign(node, { authorize, batchGet });
    urls.push(node.url);
  }
  return async (order, call) => {
    outcomes = order;
    seen = [];
    const client = connect(t, urls.slice(0, order.length), { tls, nearCache: undefined });
    const got = await call(client).catch((error) => error.code);
    await client.close();
    return { got, seen };
  };
}

function summarize(decisions) {
  const verdicts = decisions.map(({ allowed }) => (allowed ? "yes" : "no"));
  return `${decisions[0].freshness.state}: ${verdicts.join(" ")}`;
}

const decideOne = async (client) =>
  summarize([await client.authorize("t", OPERATION, "ann", TOLERANT)]);

async function readItem(client) {
  const [item] = await client.batchGet("t", [{ kind: "user", key: "ann" }]);
  return item.freshness?.state ?? item.code;
}

async function checkOrders(t, call, cases) {
  const run = await takeTurns(t);
  for (const row of cases) {
    const order = row.slice(0, -1);
    await t.test(order.join(", then "), async () => {
      const { got } = await run(order, call);
      assert.equal(got, row.at(-1));
    });
  }
}

test("a change keeps a stale value, and sticks to an error", (t) =>
  checkOrders(t, readItem, [
    ["stale", "changed", "grace", "stale"],
    ["stale", "changed", "fresh", "fresh"],
    ["changed", "cold", "grace", "unavailable"],
    ["cold", "changed", "stale", "unavailable"],
    ["cold", "changed: whole call", "grace", "unavailable"],
    ["cold", "changed: whole call", "fresh", "fresh"],
    ["cold", "cold: whole call", "grace", "provisional"],
  ]));

test("in any order, only a fresh yes may follow a change or a denial", async (t) => {
  const run = await takeTurns(t);
  const refusals = ["changed", "stale no", "suspended"];
  const all = ["stale", "grace", "fresh", "cold", ...refusals];
  let orders = [[]];
  for (let length = 1; length <= 3; length++) {
    orders = orders.flatMap((order) => all.map((outcome) => [...order, outcome]));
    for (const order of orders) {
      const { got, seen } = await run(order, decideOne);
      const isRefused = seen.some((outcome) => refusals.includes(outcome));
      const isUnprovenYes = got === "stale: yes" || got === "provisional: yes";
      assert.notEqual(seen.length, 0);
      assert.ok(!(isRefused && isUnprovenYes), `${seen.join(", then ")} gave ${got}`);
    }
  }
});
