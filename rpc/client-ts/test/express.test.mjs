import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import http from "node:http";
import { test } from "node:test";
import { SmartCRMConsumer } from "@tenantry/client";
import { requireOperation, tenantry } from "@tenantry/client/express";
import { FakeClient } from "@tenantry/client/testing";
import express from "express";
import { inRepository, listen } from "./servers.mjs";

const newFake = () =>
  new FakeClient()
    .setRole(1, "sales", ["leads.*"])
    .setCost(1, "leads.create", "0.30000000000000001")
    .setUser(1, 0, { roles: ["sales"], credits: 5 })
    .setUser(1, "poor", { roles: ["sales"], credits: 0.3 })
    .set(1, "user", "a/b", { name: "Ann" });

async function setUp(t) {
  const client = newFake();
  const identify = async (req) => ({ tenant: 1, userId: req.query.user });
  const done = (_, res) => res.json(res.locals.decision.allowed);
  const app = express()
    .set("env", "test")
    .use(tenantry({ client, tenant: (req) => req.query.tenant ?? 1 }))
    .use("/own", tenantry({ client, tenant: () => 1, userId: (req) => req.query.user }))
    .use("/now", tenantry({ client, tenant: () => 1, current: true }))
    .get(
      "/now",
      requireOperation(client, "leads.create", identify, { current: true, acceptStaleMs: 9000 }),
      done,
    )
    .get("/create", requireOperation(client, "leads.create", identify), done)
    .get(
      "/view",
      requireOperation(client, "leads.view", identify, { skipCredits: true, acceptStaleMs: 9000 }),
      done,
    )
    .get(
      "/broken",
      requireOperation(client, "leads.create", () => Promise.reject()),
      (_, res) => res.end(),
    );
  const url = await listen(t, http.createServer(app));
  const expect = async (path, status, body) => {
    const response = await fetch(url + path);
    const text = await response.text();
    assert.equal(response.status, status, `${path}: ${text}`);
    assert.equal(response.headers.get("retry-after"), status === 503 ? "1" : null);
    if (body) assert.equal(text, body);
  };
  return { client, expect };
}

test("requireOperation fails closed", async (t) => {
  const { client, expect } = await setUp(t);
  await expect("/create?user=0", 200, "true");
  await expect(
    "/create?user=poor",
    403,
    '{"error":"forbidden","reasons":["credits_insufficient: 0.30000000000000001 credits needed, 0.3 available"]}',
  );
  await expect("/view?user=poor", 200);
  await expect("/create", 401);
  await expect("/create?user=0&user=0", 400);
  await expect("/create?user=%00", 400);
  await expect("/broken", 500);
  client.setState("provisional");
  await expect("/create?user=0", 200);
  client.setState("stale", 8000);
  await expect("/create?user=0", 503, '{"error":"unavailable","reason":"stale"}');
  await expect("/create?user=poor", 403);
  await expect("/view?user=0", 200);
  client.setState("stale", 10_000);
  await expect("/view?user=0", 503);
  client.setState("unavailable");
  await expect("/create?user=poor", 503, '{"error":"unavailable","reason":"unreachable"}');
});

test("the two endpoints", async (t) => {
  const { client, expect } = await setUp(t);
  const check = "/api/credits/check/leads.create";
  const price = '"operation":"leads.create","creditCost":0.30000000000000001';
  await expect(check, 200, `{${price},"canAfford":true}`);
  await expect(`${check}?userId=poor`, 200, `{${price},"canAfford":false,"availableCredits":0.3}`);
  await expect(`${check}?userId=nobody`, 404);
  await expect(`${check}?userId=`, 400);
  await expect(`${check}?tenant=1`, 200);
  await expect(`${check}?tenant=`, 400);
  await expect(`/own${check}?user=0`, 200);
  await expect(`/own${check}?userId=0`, 400);
  await expect(
    "/api/credits/check/%22",
    404,
    '{"error":"Operation not configured","operation":"\\""}',
  );
  await expect("/api/users/a%2Fb", 200, '{"name":"Ann"}');
  await expect("/api/users/nobody", 404);
  await expect("/api/users/%ff", 400);
  client.setState("stale");
  await expect(`${check}?userId=0`, 503);
});

for (const parser of ["simple", "extended", false]) {
  test(`the query cases of the node, with the query parser ${parser}`, async (t) => {
    const file = inRepository("rpc/internal/rest/testdata/queries.json");
    const { cases } = JSON.parse(readFileSync(file));
    assert.ok(cases.length > 100);
    const client = newFake();
    const app = express().set("query parser", parser);
    const url = await listen(t, http.createServer(app.use(tenantry({ client, tenant: () => 1 }))));
    const routes = {
      credits: ["/api/credits/check/leads.create", t.mock.method(client, "checkCredits").mock],
      user: ["/api/users/nobody", t.mock.method(client, "getUserProfile").mock],
    };
    for (const { route, query, refused, user, maxAgeMs, quantity } of cases) {
      const [path, mock] = routes[route];
      mock.resetCalls();
      const response = await fetch(`${url}${path}?${query}`);
      const about = `${route}?${query}: ${await response.text()}`;
      assert.equal(response.status === 400, refused === true, about);
      const asked = mock.calls.map(({ arguments: [, , o] }) => [o.userId, o.maxAgeMs, o.quantity]);
      assert.deepEqual(asked, refused ? [] : [[user, maxAgeMs, quantity]], about);
    }
  });
}

test("middleware and the consumer have no stale current answer", async (t) => {
  const { client, expect } = await setUp(t);
  const paths = [
    "/now?user=0",
    "/now/api/users/a%2Fb?current=false",
    "/api/users/a%2Fb?current=true",
    "/api/credits/check/leads.create?userId=poor&current=true",
  ];
  for (const path of paths) await expect(path, 200);
  client.setState("stale");
  for (const path of paths) await expect(path, 503);
  await expect("/api/users/a%2Fb?current=false&currentPage=2&currency=EUR", 200);
  for (const query of ["current", "current=yes", "curent=true"]) {
    await expect(`/api/users/a%2Fb?${query}`, 400);
  }
  const consumer = (current) => new SmartCRMConsumer({ client, tenantId: 1, current });
  const stale = { reason: "stale" };
  await assert.rejects(consumer(true).getRolePermissions("sales"), stale);
  await assert.rejects(consumer().checkCredits("leads.create", "poor", { current: true }), stale);
  assert.throws(() => consumer("true"), { code: "invalid_argument" });
});

test("earlier middleware may set the user of the query", async (t) => {
  const login = (req, _, next) => {
    Object.defineProperty(req, "query", { value: { userId: "poor" } });
    next();
  };
  const app = express().use(login, tenantry({ client: newFake(), tenant: () => 1 }));
  const url = await listen(t, http.createServer(app));
  for (const query of ["", "userId=0", "uid=0"]) {
    const response = await fetch(`${url}/api/credits/check/leads.create?${query}`);
    assert.equal((await response.json()).canAfford, false, query);
  }
});

test("the two endpoints pass a maximum age on", async (t) => {
  const { client, expect } = await setUp(t);
  for (const [method, path] of [
    ["checkCredits", "/api/credits/check/leads.create"],
    ["getUserProfile", "/api/users/a%2Fb"],
  ]) {
    const { mock } = t.mock.method(client, method);
    for (const age of ["0", "0s", "1m30.5s", "2h7ms"]) await expect(`${path}?maxAge=${age}`, 200);
    for (const age of ["", "5", "-1s", "1s&maxAge=2s"]) await expect(`${path}?maxAge=${age}`, 400);
    assert.deepEqual(
      mock.calls.map((call) => call.arguments[2].maxAgeMs),
      [0, 0, 90_500, 7_200_007],
    );
  }
});

test("wrong options of middleware stop the start", () => {
  const [client, invalid] = [newFake(), { code: "invalid_argument" }];
  for (const options of [{ maxAge: 0 }, { maxAgeMs: -1 }, { timeoutMs: "1" }]) {
    assert.throws(() => requireOperation(client, "x", () => {}, options), invalid);
  }
  assert.throws(() => tenantry({ client, tenant: () => 1, user: () => 0 }), invalid);
});

test("only true skips the credits", async () => {
  assert.equal(await newFake().allowed(1, "leads.create", "poor", { skipCredits: "false" }), false);
});

test("authorize names permits as the way to skip the credits", async () => {
  const client = newFake();
  await assert.rejects(client.authorize(1, "leads.create", "poor", { skipCredits: true }), {
    code: "invalid_argument",
    message: /skipCredits: .* call permits/,
  });
  assert.equal((await client.permits(1, "leads.create", "poor")).allowed, true);
});

test("a boolean is never a stale yes, unless an option accepts it", async () => {
  const client = newFake().setState("stale", 5000);
  const check = (options, user) =>
    new SmartCRMConsumer({ client, tenantId: 1, ...options }).checkCredits("leads.create", user);
  await assert.rejects(client.allowed(1, "leads.create", 0), { reason: "stale" });
  await assert.rejects(check({}, 0), { reason: "stale" });
  assert.equal(await check({}, "poor"), false);
  assert.equal(await check({ acceptStaleMs: 6000 }, 0), true);
  assert.equal(
    await client.allowed(1, "leads.view", 0, { acceptStaleMs: 6000, skipCredits: true }),
    true,
  );
});

test("the consumer returns no stale permissions, unless an option accepts them", async () => {
  const client = newFake().setState("stale", 5000);
  const read = (options) =>
    new SmartCRMConsumer({ client, tenantId: 1, ...options }).getRolePermissions("sales");
  await assert.rejects(read({}), { code: "unavailable", reason: "stale" });
  await assert.rejects(read({ acceptStaleMs: 4000 }), { reason: "stale" });
  assert.ok((await read({ acceptStaleMs: 6000 })).length > 0);
});

test("the fake has watches", async () => {
  const client = newFake();
  const watch = client.watch(1, { kinds: ["role"] });
  const next = watch.next();
  client.setCost(1, "x", 1).setRole(2, "other", []).setRole(1, "sales", []);
  assert.equal((await next).value.key, "sales");
  await client.close();
  assert.ok((await watch.next()).done);
});

test("methods ignore the index that a list passes to its callback", async () => {
  const client = newFake().set(1, "hierarchy", "h", { id: "h" }).setDecisions({ plan: true });
  const permissions = [["x"], ["leads.*"]];
  permissions.forEach(client.setRole.bind(client, 1, "sales"));
  permissions.forEach(client.setPlan.bind(client, 1));
  assert.equal(await client.allowed(1, "leads.create", 0), true);
  const crm = new SmartCRMConsumer({ client, tenantId: 1 });
  for (const [method, id, want] of [
    [crm.getRolePermissions.bind(crm), "sales", ["leads.*"]],
    [crm.getCreditCost.bind(crm), "leads.create", 0.3],
    [crm.getUserProfile.bind(crm), "a/b", { name: "Ann" }],
    [crm.getHierarchy.bind(crm), "h", { id: "h" }],
    [crm.checkCredits.bind(crm, "leads.create"), 0, true],
  ]) {
    assert.deepEqual(await Promise.all([id, id].map(method)), [want, want]);
  }
});
