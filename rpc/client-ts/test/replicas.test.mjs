// The client against two protected replicas (`redis.mode: none`) behind one address.

import assert from "node:assert/strict";
import net from "node:net";
import { pipeline } from "node:stream";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import {
  complaints,
  connect,
  listen,
  near,
  newProtection,
  startNode,
  startOrigin,
  stop,
  until,
} from "./servers.mjs";

const { protect, access } = newProtection();

function kindsWith(permission) {
  const role = { items: { member: { permissions: [permission] } } };
  const users = { items: { ann: { status: "active", roles: ["member"] } } };
  return { preset: "postgres", overrides: { role, "user-status": users } };
}

const startReplica = (name, permission) =>
  startNode({}, protect({ node: { name }, redis: { mode: "none" }, kinds: kindsWith(permission) }));

/** Returns the URL of a balancer, which asks `choose` for the node of its nth connection. */
async function startBalancer(t, choose) {
  let connections = 0;
  const forward = (socket) =>
    pipeline(socket, net.connect(choose(connections++).port, "127.0.0.1"), socket, () => {});
  const url = await listen(t, net.createServer(forward));
  return url.replace("http:", "https:");
}

for (const names of [
  ["a", "b"],
  ["twin", "twin"],
]) {
  test(`copies come only from the replica of the session: ${names}`, async (t) => {
    // The replicas disagree, so each answer shows where it comes from.
    const replicas = [await startReplica(names[0], "one"), await startReplica(names[1], "two")];
    // The first connection is the session. All other calls reach the second replica.
    const client = connect(t, await startBalancer(t, (n) => replicas[Math.min(n, 1)]), access);
    const read = () => client.getRolePermissions(1, "member");

    assert.deepEqual((await near(read)).value, ["one"]);
    assert.ok((await client.permits(1, "two", "ann", { current: true })).allowed);
    assert.deepEqual((await near(read)).value, ["one"]);
    assert.equal(client.stats().sessions, 1);
    assert.deepEqual(complaints(client), []);

    await stop(replicas[0].process, "SIGTERM");
    await until(async () => (await near(read)).value[0] === "two");
  });
}

test("a move to a cluster and back fails no decision", async (t) => {
  const origin = await startOrigin();
  const serving = [await startReplica("a", "one"), await startReplica("b", "one")];
  const client = connect(t, await startBalancer(t, (n) => serving[n % 2]), access);
  const decide = (options) => client.permits(1, "one", "ann", options);
  const startMember = (...join) =>
    startNode(origin, protect({ kinds: kindsWith("one"), cluster: { join } }));
  const replaceOldest = async (node) => {
    serving.push(node);
    await stop(serving.shift().process, "SIGTERM");
    await near(decide);
  };
  let over = false;
  t.after(() => {
    over = true;
  });
  const move = async () => {
    await replaceOldest(await startMember());
    await replaceOldest(await startMember(serving[1].gossip));
    await replaceOldest(await startReplica("c", "one"));
    await replaceOldest(await startReplica("d", "one"));
    over = true;
  };
  const load = async (options) => {
    for (; !over; await sleep(5)) assert.ok((await decide(options)).allowed);
  };
  await Promise.all([move(), load(), load({ current: true })]);
});
