// Over HTTP/2, a node asks for a new connection with a header.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import http2 from "node:http2";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import { test } from "node:test";
import { connectNodeAdapter } from "@connectrpc/connect-node";
import { EntitlementService } from "../dist/gen/tenantry/v1/entitlement_pb.js";
import { connect, folder, listen, newCertificate } from "./servers.mjs";

const cert = newCertificate("node", "IP:127.0.0.1");
const files = { cert, key: readFileSync(join(folder, "node.key")) };

test("the client connects again when an answer asks for that", async (t) => {
  const connections = [];
  let asks = false;
  let release;
  const released = new Promise((resolve) => {
    release = resolve;
  });
  const authorize = async ({ userId }) => {
    if (userId === "slow") await released;
    return { allowed: true, freshness: { state: 1 }, rules: 3 };
  };
  const allow = connectNodeAdapter({ routes: (r) => r.service(EntitlementService, { authorize }) });
  const server = http2.createSecureServer(files, (req, res) => {
    if (req.url.endsWith("/Authorize")) connections.push(req.stream.session);
    if (asks) res.setHeader("tenantry-reconnect", "true");
    allow(req, res);
  });
  const url = (await listen(t, server)).replace("http", "https");
  const c = connect(t, url, { nearCache: undefined, route: false, tls: { ca: files.cert } });
  // Without its timers, the client cannot mistake a busy machine for a silent connection.
  t.mock.timers.enable({ apis: ["setInterval"] });
  let now = performance.now();
  t.mock.method(performance, "now", () => now);
  const ask = async (user = "ann") => {
    assert.ok(await c.allowed(1, "docs.write", user));
    return new Set(connections).size;
  };

  assert.equal(await ask(), 1);
  now += 60_000;
  await ask();
  assert.equal(await ask(), 1, "age alone ends no connection");

  const slow = ask("slow");
  await ask();
  asks = true;
  await ask();
  assert.equal(await ask(), 2);
  assert.equal(await ask(), 2, "a young connection stays");
  release();
  await slow; // on the first connection
  assert.equal(c.stats().failovers, 0);
});
