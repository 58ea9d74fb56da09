// Each guard with an application that looks its callers up.

import assert from "node:assert/strict";
import http from "node:http";
import { createRequire } from "node:module";
import { test } from "node:test";
import { FakeClient } from "@tenantry/client/testing";
import express from "express";
import { listen } from "./servers.mjs";

const formats = { import: (name) => import(name), require: createRequire(import.meta.url) };

for (const [format, load] of Object.entries(formats)) {
  test(`no refusal has the text of a failed look-up, with ${format}`, async (t) => {
    const { requireOperation, tenantry } = await load("@tenantry/client/express");
    const { guard } = await load("@tenantry/client/fetch");
    const client = new FakeClient({ preset: "postgres" })
      .setRole(1, "editor", ["docs.*"])
      .setUser(1, "key-1", { roles: ["editor"] })
      .set(1, "user", "ann", {});
    const directory = new FakeClient();
    directory.set("_directory", "api-key", "right", { tenant: 1, userId: "key-1" });
    let hash;
    const identify = async () => (await directory.get("_directory", "api-key", hash)).value;
    const tenant = async () => (await identify()).tenant;
    const userId = async () => (await identify()).userId;
    const app = express()
      .get("/docs", requireOperation(client, "docs.read", identify), (_, res) => res.end())
      .use("/tenant", tenantry({ client, tenant }))
      .use("/user", tenantry({ client, tenant: () => 1, userId }));
    const url = await listen(t, http.createServer(app));
    const requests = [
      guard(client, "docs.read", identify)(() => new Response()),
      () => fetch(`${url}/docs`),
      () => fetch(`${url}/tenant/api/users/ann`),
      () => fetch(`${url}/tenant/api/credits/check/docs.read`),
      () => fetch(`${url}/user/api/credits/check/docs.read`),
    ];
    for (const [key, state, status, body] of [
      ["right", "fresh", 200],
      ["wrong", "fresh", 401, { error: "unauthenticated" }],
      ["wrong", "stale", 401, { error: "unauthenticated" }],
      ["..", "fresh", 400, { error: "invalid_argument" }],
      ["right", "unavailable", 503, { error: "unavailable", reason: "unreachable" }],
    ]) {
      hash = key;
      directory.setState(state);
      for (const request of requests) {
        const response = await request();
        assert.equal(response.status, status, `${key}, ${state}: ${response.url}`);
        if (body) assert.deepEqual(await response.json(), body);
      }
    }
  });
}
