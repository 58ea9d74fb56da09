import assert from "node:assert/strict";
import http from "node:http";
import { test } from "node:test";
import { TenantryError } from "@tenantry/client";
import { requireOperation } from "@tenantry/client/express";
import { guard } from "@tenantry/client/fetch";
import { FakeClient } from "@tenantry/client/testing";
import express from "express";
import { listen } from "./servers.mjs";

const newFake = () =>
  new FakeClient()
    .setRole(1, "editor", ["docs.*"])
    .setCost(1, "docs.write", 2)
    .setUser(1, "ann", { roles: ["editor"], credits: 5 });
const ann = () => ({ tenant: 1, userId: "ann" });
const parameter = (request, name) => new URL(request.url, "http://app").searchParams.get(name);

async function summary(response) {
  const ofServer = /^(connection|content-length|date|etag|keep-alive|x-powered-by)$/;
  const headers = [...response.headers].filter(([name]) => !ofServer.test(name));
  return { status: response.status, headers, body: await response.text() };
}

test("a guard answers as requireOperation does", async (t) => {
  const client = newFake();
  const identify = async (request) => ({ tenant: 1, userId: parameter(request, "user") });
  const statuses = new Set();
  for (const options of [
    undefined,
    { skipCredits: true },
    { acceptStaleMs: 9000 },
    { acceptStaleMs: 9000, current: true },
    { quantity: 3 },
    { quantity: async (request) => parameter(request, "n") },
  ]) {
    const middleware = requireOperation(client, "docs.write", identify, options);
    const app = express().use(middleware, (_, res) => res.end());
    const url = await listen(t, http.createServer(app));
    const handler = t.mock.fn(() => new Response());
    const guarded = guard(client, "docs.write", identify, options)(handler);
    for (const state of ["fresh", "stale", "unavailable"]) {
      client.setState(state, 5000);
      for (const query of ["", "user=ann", "user=ann&n=2", "user=bob", "user=%00"]) {
        handler.mock.resetCalls();
        const request = new Request(`${url}/?${query}`);
        const got = await summary(await guarded(request));
        assert.deepEqual(got, await summary(await fetch(request)));
        assert.equal(handler.mock.callCount(), got.status === 200 ? 1 : 0);
        statuses.add(got.status);
      }
    }
  }
  assert.deepEqual([...statuses].sort(), [200, 400, 401, 403, 503]);
});

test("each function gets the framework's first two arguments", async (t) => {
  const identify = t.mock.fn(ann);
  const quantity = t.mock.fn(() => 2);
  const mayWrite = guard(newFake(), "docs.write", identify, { quantity });
  const guarded = mayWrite((first, second, decision) => [first, second, decision.cost]);
  assert.deepEqual(await guarded("a", "b", "c"), ["a", "b", "4"]);
  assert.deepEqual(identify.mock.calls[0].arguments, ["a", "b"]);
  assert.deepEqual(quantity.mock.calls[0].arguments, ["a", "b"]);
});

test("the errors of the application reach the framework", async () => {
  for (const error of [new Error("redirect"), undefined]) {
    const mayWrite = guard(newFake(), "docs.write", () => Promise.reject(error));
    await assert.rejects(mayWrite(assert.fail), (got) => got === error);
  }
  const error = new TenantryError("unavailable", "after a write");
  const guarded = guard(newFake(), "docs.write", ann)(() => Promise.reject(error));
  await assert.rejects(guarded, error);
});

test("a guard that is used wrongly throws", () => {
  for (const wrong of [
    () => guard({}, "docs.write", ann),
    () => guard(newFake(), "", ann),
    () => guard(newFake(), "docs.write"),
    () => guard(newFake(), "docs.write", ann, { maxAge: 0 }),
    () => guard(newFake(), "docs.write", ann)(new Request("http://app"), assert.fail),
  ]) {
    assert.throws(wrong, { code: "invalid_argument" });
  }
});
