// Runs the guards of docs/libraries.md as they stand there.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { test } from "node:test";
import { TenantryError } from "@tenantry/client";
import { guard } from "@tenantry/client/fetch";
import { FakeClient } from "@tenantry/client/testing";
import { transformSync } from "esbuild";
import { Hono } from "hono";
import { setCookie } from "hono/cookie";
import { inRepository } from "./servers.mjs";

const read = (path) => readFileSync(inRepository(path), "utf8");

function blockWith(text) {
  const blocks = [...read("docs/libraries.md").matchAll(/```\w+\n(.*?)```/gs)];
  return blocks.find(([, code]) => code.includes(text))[1];
}

/** Runs TypeScript with some variables, and returns its exports. */
function evaluate(source, variables) {
  const { code } = transformSync(source, { loader: "ts", format: "cjs" });
  const scope = { ...variables, guard, require: createRequire(import.meta.url), module: {} };
  new Function(...Object.keys(scope), code)(...Object.values(scope));
  return scope.module.exports;
}

const newFake = () =>
  new FakeClient({ preset: "postgres" })
    .setRole(1, "writer", ["docs.write"])
    .setRole(1, "reviewer", ["docs.review"])
    .setUser(1, "ann", { roles: ["writer"] })
    .setUser(1, "bob", { roles: ["reviewer"] })
    .setUser(1, "key-1", { roles: ["writer"] });

test("API keys in Node.js", async () => {
  const hash = createHash("sha256").update("right").digest("hex");
  const directory = new FakeClient().set("_directory", "api-key", hash, { id: "key-1", org: 1 });
  // The decision stays fresh, so only identify can refuse a stale key.
  const client = Object.assign(newFake(), { get: directory.get.bind(directory) });
  const { mayWrite } = evaluate(`${blockWith("createHash")} export { mayWrite };`, { client });
  const post = mayWrite(() => new Response("written"));
  for (const [secret, state, want] of [
    ["right", "fresh", "200 written"],
    ["right", "provisional", "200 written"],
    ["right", "stale", '503 {"error":"unavailable","reason":"stale"}'],
    ["right", "unavailable", '503 {"error":"unavailable","reason":"unreachable"}'],
    ["wrong", "fresh", '401 {"error":"unauthenticated"}'],
    [hash, "fresh", '401 {"error":"unauthenticated"}'],
    ["", "unavailable", '401 {"error":"unauthenticated"}'],
  ]) {
    directory.setState(state);
    const response = await post(new Request("http://app", { headers: { "x-api-key": secret } }));
    assert.equal(`${response.status} ${await response.text()}`, want);
  }
});

test("API keys in Go are the code that ExampleClient_RequireWith runs", () => {
  const example = read("rpc/client/example_test.go").replaceAll("\n\t", "\n");
  assert.ok(example.includes(blockWith("RequireWith")));
});

test("either of two rights in Hono, with earlier cookies", async (t) => {
  const client = newFake();
  const app = new Hono().use((c, next) => {
    c.set("userId", c.req.query("user"));
    setCookie(c, "session", "renewed");
    setCookie(c, "theme", "dark");
    return next();
  });
  evaluate(blockWith("(c: Context)") + blockWith("function may("), { client, app });
  let failing;
  const authorize = client.authorize.bind(client);
  t.mock.method(client, "authorize", (tenant, operation, ...rest) => {
    if (failing.includes(operation)) throw new TenantryError("unavailable", "an outage");
    return authorize(tenant, operation, ...rest);
  });
  for (const [user, unanswered, status] of [
    ["ann", [], 200],
    ["bob", [], 200],
    ["eve", [], 403],
    ["", [], 401],
    ["ann", ["docs.write"], 503],
    ["bob", ["docs.review"], 503],
    ["bob", ["docs.write"], 200],
    ["ann", ["docs.write", "docs.review"], 503],
  ]) {
    failing = unanswered;
    const response = await app.request(`/1/docs/7?user=${user}`, { method: "PUT" });
    const { headers } = response;
    assert.equal(response.status, status, `${user} without an answer for [${unanswered}]`);
    assert.deepEqual(headers.getSetCookie(), ["session=renewed; Path=/", "theme=dark; Path=/"]);
    assert.equal(headers.has("retry-after"), status === 503);
    assert.equal((await response.json()).id, status === 200 ? "7" : undefined);
  }
});
