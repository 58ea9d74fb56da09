// Runs the examples that rpc/client-checks/libraries has installed in the folder of the argument.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import http from "node:http";
import { join } from "node:path";
import { test } from "node:test";
import { build } from "esbuild";
import { testPublisher } from "./publishers.mjs";
import {
  folder,
  freePort,
  inRepository,
  listen,
  newCertificate,
  newToken,
  run,
  start,
  startDocumentedNginx,
  startNode,
  startOrigin,
  stop,
  until,
} from "./servers.mjs";

const installed = (path) => join(process.argv[2], path);
newCertificate();
const token = newToken("crm", "*");
const origin = await startOrigin();
const kinds = { preset: "crm-live" };
const [open, guarded] = await Promise.all([
  startNode(origin, { kinds }),
  startNode(origin, { kinds, auth: { mode: "tokens", tokens_file: "tokens.yaml" } }),
]);
const proxy = {
  TENANTRY_NODES: await startDocumentedNginx(guarded),
  TENANTRY_TOKEN: token,
  TENANTRY_CA: join(folder, "tenantry.pem"),
};

test("the examples of the docs", () => {
  for (const page of ["docs/libraries.md", "rpc/client-ts/README.md"]) {
    const blocks = [...readFileSync(inRepository(page), "utf8").matchAll(/```js\n(.*?)```/gs)];
    assert.ok(blocks.length > 0, page);
    const code = blocks.map(([, block]) => block).join("");
    writeFileSync(
      installed("express/page.mjs"),
      code.replaceAll("http://127.0.0.1:7070", open.url),
    );
    const want = [...code.matchAll(/console\.log.*\/\/ (.*)/g)].map(([, line]) => line);
    assert.equal(run(process.execPath, installed("express/page.mjs")), want.join("\n"), page);
  }
});

for (const [format, extension] of Object.entries({ esm: "mjs", cjs: "cjs" })) {
  test(`a bundle of esbuild in the format ${format}`, async () => {
    const contents = `import { Client, createClient } from "@tenantry/client";
      import { requireOperation } from "@tenantry/client/express";
      import { FakeClient } from "@tenantry/client/testing";
      const client = createClient({ nodes: ["${open.url}"], timeoutMs: 20_000 });
      requireOperation(client, "crm.leads.create", () => undefined);
      client.allowed(123, "crm.leads.create", "user-1")
        .then((allowed) => console.log(allowed, new FakeClient() instanceof Client));`;
    const outfile = join(folder, `bundle.${extension}`); // far from any node_modules
    const stdin = { contents, resolveDir: installed("express") };
    await build({ stdin, outfile, format, bundle: true, platform: "node" });
    assert.equal(run(process.execPath, outfile), "true true");
  });
}

for (const [way, node, env] of [
  ["directly", open, { TENANTRY_NODES: open.url }],
  ["through nginx with TLS and a token", guarded, proxy],
]) {
  test(`both applications, ${way}`, async (t) => {
    const setStatus = (status) => origin.put("123/user-status/user-1", JSON.stringify({ status }));
    const SERVICE_URL = await listen(
      t,
      http.createServer((_, res) => res.writeHead(201).end("{}")),
    );
    const [go, express] = [await freePort(), await freePort()];
    await start(go, installed("go/app"), [], { ...env, LISTEN: `127.0.0.1:${go}` });
    await start(express, process.execPath, [installed("express/dist/app.js")], {
      ...env,
      SERVICE_URL,
      PORT: express,
    });
    const headers = { "x-tenant-id": "123", "x-user-id": "user-1" };
    const call = (port, path, method) =>
      fetch(`http://127.0.0.1:${port}${path}`, { method, headers });
    const both = async (status, check) => {
      for (const port of [go, express]) {
        await until(async () => {
          const response = await call(port, "/leads", "POST");
          assert.equal(response.status, status);
          return check(response, port);
        });
      }
    };

    await setStatus("active");
    await both(201, async (_, port) =>
      /"localDecisions": ?[1-9]/i.test(await (await call(port, "/stats")).text()),
    );
    assert.equal((await (await call(express, "/api/users/user-1")).json()).name, "User 1");
    assert.equal(
      (await (await call(express, "/api/credits/check/crm.leads.create")).json()).availableCredits,
      100,
    );
    await setStatus("suspended");
    await both(403, async (response) =>
      (await response.json()).reasons[0].startsWith("user_inactive"),
    );
    await stop(node.process);
    await both(503, (response) => response.headers.has("retry-after"));
  });
}

testPublisher("the outbox on Express", async (host, port) => {
  const { connectBus } = await import(installed("express/dist/bus.js"));
  const { publish } = await import(installed("express/dist/outbox.js"));
  const send = connectBus(`redis://${host}:${port}`);
  // The outbox is a table in memory. A commit deletes the rows that its transaction has read.
  const table = new Set();
  const connect = () => {
    const rows = [...table];
    const query = (sql) => {
      if (sql === "commit") for (const row of rows) table.delete(row);
      return { rows };
    };
    return { query, release() {} };
  };
  return async (version) => {
    const row = { channel: "crm:acme:users", event: JSON.stringify({ version }) };
    table.add(row);
    await until(() => publish({ connect }, send).then(() => !table.has(row)));
  };
});
