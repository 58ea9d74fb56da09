import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import { createClient, SmartCRMConsumer } from "@tenantry/client";
import { guard } from "@tenantry/client/fetch";
import { FakeClient } from "@tenantry/client/testing";
import {
  complaints,
  connect,
  near,
  newToken,
  startNode,
  startOrigin,
  stop,
  until,
} from "./servers.mjs";

const origin = await startOrigin();
const kinds = {
  preset: "postgres",
  overrides: {
    role: { items: { editor: { permissions: ["docs.*"] } } },
    "user-status": { items: { ann: { status: "active", roles: ["gone", "lost", "editor"] } } },
    "credit-config": { items: { "docs.write": { creditCost: 2.5 } } },
    "credit-balance": { items: { 1: { availableCredits: 7 } } },
  },
};
const brief = (r) => [r.outcome, r.role ?? r.reasons, r.local ? "local" : "logged"].join(" ");

test("the records without local are those of the node", async (t) => {
  const token = newToken("app", "1");
  const auth = { mode: "tokens", tokens_file: "tokens.yaml" };
  const node = await startNode(origin, { kinds, auth, telemetry: { decision_log: "all" } });
  const records = [];
  const options = { nearCache: undefined, onDecision: (record) => records.push(record) };
  const client = connect(t, node.url, { ...options, token });
  await client.allowed(1, "docs.write", "ann", { quantity: 2, current: true });
  await client.authorizeMany(1, ["docs.write", "other"], "ann");
  await client.permits(1, "docs.write", "bob");
  await client.checkCredits(1, "docs.write", { userId: "ann", quantity: 3 });
  await client.checkCredits(1, "docs.write");
  await assert.rejects(connect(t, node.url, options).allowed(1, "docs.write", "ann"));
  await assert.rejects(client.authorizeMany(1, ["docs.write", ""], "ann"));
  await assert.rejects(client.allowed(1, "docs.write", "ann", { quantity: 0 }));
  await assert.rejects(client.allowed(1, "docs.write", "ann", { signal: AbortSignal.abort() }));
  await assert.rejects(client.allowed(2, "docs.write", "ann"));
  await until(() => node.output().includes('"tenant":"2"'));
  await stop(node.process);
  await assert.rejects(client.allowed(1, "docs.write", "ann"));
  assert.deepEqual(records.map(brief), [
    "yes editor logged",
    "yes editor logged",
    "no operation_not_permitted,role_unknown logged",
    "no user_unknown logged",
    "no credits_insufficient logged",
    "error unauthenticated local",
    ...Array(3).fill("error invalid_argument local"),
    "error canceled local",
    "error permission_denied logged",
    "error unreachable local",
  ]);
  // After a stall, the client repeats a request, so the node may have more lines.
  const essence = ({ time, via, node, local, ...rest }) =>
    JSON.stringify(Object.entries(rest).sort());
  const logged = node
    .output()
    .match(/^\{.*"outcome".*/gm)
    .map((line) => essence(JSON.parse(line)));
  for (const record of records) {
    assert.equal(
      logged.includes(essence(record)),
      !record.local,
      `${essence(record)} in ${logged}`,
    );
  }
});

test("a callback that fails changes no answer", async (t) => {
  const node = await startNode(origin, { kinds, decisions: { confirm_no: false } });
  let last;
  const spoil = (record) => {
    last = brief(record);
    record.roles?.fill("spoiled");
    record.reasons?.fill("spoiled");
    throw new Error("the disk is full");
  };
  for (const onDecision of [spoil, async (record) => spoil(record)]) {
    const client = connect(t, node.url, { onDecision });
    const no = await near(() => client.permits(1, "other", "ann"));
    assert.deepEqual(no.roles.splice(0), ["gone", "lost", "editor"]);
    assert.equal(no.reasons[0].code, "operation_not_permitted");
    assert.equal((await near(() => client.permits(1, "docs.write", "ann"))).role, "editor");
    assert.equal(last, "yes editor local");
    assert.match(complaints(client).join(), /onDecision failed.*the disk is full/);
  }
  for (const onDecision of [() => new Promise(() => {}), () => Promise.reject(Symbol())]) {
    assert.equal(await new FakeClient({ onDecision }).allowed(1, "docs.write", "ann"), false);
  }
});

test("a stale yes is recorded as its caller sees it", async () => {
  const records = [];
  const client = new FakeClient({ preset: "postgres", onDecision: (r) => records.push(r) })
    .setRole(1, "editor", ["docs.*"])
    .setUser(1, "ann", { roles: ["editor"] })
    .setState("stale", 5000);
  const identify = () => ({ tenant: 1, userId: "ann" });
  const commonJS = createRequire(import.meta.url)("@tenantry/client/fetch");
  for (const ask of [
    (o) => client.allowed(1, "docs.write", "ann", o),
    (o) => client.authorize(1, "docs.write", "ann", o),
    (o) => client.permits(1, "docs.write", "ann", o),
    (o) => client.authorizeMany(1, ["docs.write"], "ann", o),
    (o) => client.checkCredits(1, "docs.write", { userId: "ann", ...o }),
    (o) => guard(client, "docs.write", identify, o)(() => {})(),
    (o) => commonJS.guard(client, "docs.write", identify, o)(() => {})(),
    (o) => new SmartCRMConsumer({ client, tenantId: 1, ...o }).checkCredits("docs.write", "ann"),
  ]) {
    await ask().catch(() => {});
    assert.deepEqual(records.splice(0).map(brief), ["error stale local"]);
    await ask({ acceptStaleMs: 6000 });
    assert.equal(records.pop().outcome, "yes");
  }
  const traceId = "a".repeat(32);
  await client.authorize(1, "docs.write", "ann", {
    acceptStaleMs: 6000,
    traceparent: `00-${traceId}-${"b".repeat(16)}-01`,
  });
  assert.deepEqual(records, [
    {
      time: new Date(records[0].time).toISOString(),
      tenant: "1",
      user: "ann",
      operation: "docs.write",
      outcome: "yes",
      role: "editor",
      cost: "0",
      freshness: "stale",
      via: "library",
      node: "fake",
      trace_id: traceId,
      local: true,
    },
  ]);
});

test("onDecision must be a function", () => {
  const invalid = { code: "invalid_argument", message: /^onDecision/ };
  assert.throws(() => createClient({ nodes: [origin.url], onDecision: console }), invalid);
  assert.throws(() => new FakeClient({ onDecision: console }), invalid);
});
