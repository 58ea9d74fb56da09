// A node of another cluster gets the address of a member.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { scriptedNode } from "./scripted.mjs";
import {
  connect,
  folder,
  newCertificate,
  newProtection,
  startNode,
  startOrigin,
  stop,
  until,
} from "./servers.mjs";

const cert = newCertificate();
const key = readFileSync(join(folder, "tenantry.key"));
const down = { serve: (_, res) => res.writeHead(503).end() };

/** Starts a node whose answers have a label. */
async function start(t, label, name, processId) {
  const node = await scriptedNode(t, { cert, key });
  const freshness = { state: 1, source: 1, node: name };
  Object.assign(node.pong, { node: name, epoch: 1n });
  return Object.assign(node, {
    processId,
    held: { push: (...reads) => reads.map((read) => node.answer(read, label)) },
    authorize: () => ({ allowed: true, creditCost: label, freshness, rules: 3 }),
    async *watch() {
      yield { node: name, what: { case: "change", value: { key: label } } };
    },
  });
}

/** Gives a node a ring with one owner. */
function announce(node, owner, url = owner.url) {
  const { processId } = owner;
  const members = [{ name: owner.pong.node, rpcAddress: new URL(url).host, processId }];
  const algorithm = "consistent-1.1+1/xxhash64/";
  node.ring = { epoch: 1n, algorithm, partitions: 1, replicas: 1, owners: [0], members };
}

function replace(node, successor) {
  node.successor = successor;
  node.events.end();
}

/** Returns the labels of a read, a unary call, and a watch. */
function labels(client) {
  const watch = async () => {
    for await (const event of client.watch(1)) return event.key;
  };
  const calls = [
    client.get(1, "user", "a").then((document) => document.value),
    client.authorize(1, "x", "a").then((decision) => decision.cost),
    watch(),
  ];
  return Promise.all(calls.map((call) => call.catch((error) => error.code)));
}

/** Calls until the labels pass a check. No answer may come from the stranger. */
async function askUntil(client, check) {
  let got;
  await until(async () => {
    got = await labels(client);
    return got.includes("stranger") || check(got);
  });
  assert.ok(!got.includes("stranger"), `${got}`);
}

const all = (label) => (got) => got.every((one) => one === label);

async function setUp(t, [name, id]) {
  const seed = await start(t, "seed", "n0", "a");
  const owner = await start(t, "owner", "n1", "b");
  const stranger = await start(t, "stranger", name, id);
  announce(seed, owner);
  announce(owner, owner);
  announce(stranger, stranger, owner.url);
  const tls = { ca: cert, servername: "localhost" };
  const client = connect(t, seed.url, { tls, nearCache: undefined });
  await askUntil(client, all("owner"));
  return { seed, owner, stranger, client };
}

/** Brings the configured address back, with an owner at a new address. */
async function comeBack(t, seed, id) {
  const moved = await start(t, "moved", "n1", id);
  announce(moved, moved);
  announce(seed, moved);
  seed.successor = undefined;
}

// The name and the ID of a stranger.
const cases = {
  "same name": ["n1", "x"],
  "other name": ["s1", "x"],
  "no ID": ["n1", ""],
};

describe("a reused address", { concurrency: true }, () => {
  for (const [name, ids] of Object.entries(cases)) {
    test(`${name}: after a restart`, async (t) => {
      const { seed, owner, stranger, client } = await setUp(t, ids);
      replace(seed, down);
      await until(() => client.stats().sessions === 1);
      await askUntil(client, all("owner"));
      replace(owner, stranger);
      await askUntil(client, (got) => all("unavailable")(got) && stranger.tokens.length > 2);
      await comeBack(t, seed, "c");
      await askUntil(client, all("moved"));
    });

    test(`${name}: beside an open session`, async (t) => {
      const { seed, owner, stranger, client } = await setUp(t, ids);
      owner.successor = stranger;
      await askUntil(client, (got) => got[1] === "seed" && got[2] === "seed");
      const { ring } = stranger;
      let asked = 0;
      Object.defineProperty(stranger, "ring", { get: () => ++asked && ring });
      replace(seed, down);
      // A stall of this process may end the session, and with it the requests for the ring.
      await askUntil(client, () => asked > 1 || stranger.tokens.length > 1);
    });
  }

  test("the member itself restarts", async (t) => {
    const { seed, owner, client } = await setUp(t, ["n1", "x"]);
    const next = await start(t, "next", "n1", "c");
    announce(next, next, owner.url);
    announce(seed, next, owner.url);
    replace(owner, next);
    await askUntil(client, all("next"));
  });

  test("a name alone earns no trust", async (t) => {
    const { seed, owner, stranger, client } = await setUp(t, ["n1", ""]);
    announce(seed, stranger, owner.url);
    let asked = 0;
    const { ring } = seed;
    Object.defineProperty(seed, "ring", { get: () => ++asked && ring });
    replace(owner, stranger);
    await askUntil(client, (got) => all("seed")(got) && asked > 0 && stranger.tokens.length > 3);
  });
});

test("real nodes with the same name and address", async (t) => {
  const [origin, staging] = await Promise.all([startOrigin(), startOrigin()]);
  await staging.put("123/roles/admin", '{"permissions":["staging"]}');
  // Both clusters have the same certificate and token, so those do not give the stranger away.
  const { protect, access } = newProtection();
  const seed = await startNode(origin, protect());
  const member = await startNode(origin, protect({ cluster: { join: [seed.gossip] } }));
  const client = connect(t, seed.url, { ...access, nearCache: undefined });
  let i = 0;
  await until(async () => {
    await client.get(`tenant-${i++}`, "role", "admin").catch(() => {});
    return client.stats().sessions === 2;
  });
  await Promise.all([stop(seed.process), stop(member.process)]);
  await startNode(staging, protect(), undefined, member.port);
  await assert.rejects(client.getRolePermissions(123, "admin"), { code: "unavailable" });
  await seed.start();
  const { value } = await until(() => client.getRolePermissions(123, "admin"));
  assert.deepEqual(value, ["crm.*"]);
});
