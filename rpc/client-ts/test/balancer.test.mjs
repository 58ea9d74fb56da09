// A load balancer without nodes is an outage, however it fails.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import http from "node:http";
import http2 from "node:http2";
import net from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { connect, folder, listen, newCertificate } from "./servers.mjs";

const cert = newCertificate();
const key = readFileSync(join(folder, "tenantry.key"));
const withStreams = (fail) =>
  http2.createSecureServer({ cert, key }).on("stream", (s) => fail(s.on("error", () => {})));

const balancers = {
  close: net.createServer((socket) => socket.destroy()),
  reset: net.createServer((socket) => socket.resetAndDestroy()),
  "HTTP/2 GOAWAY": withStreams((stream) => stream.session?.destroy()),
};
for (const status of [500, 502, 503, 504]) {
  balancers[status] = http.createServer((_, res) => res.writeHead(status).end());
}
for (const code of ["CANCEL", "NO_ERROR", "REFUSED_STREAM", "ENHANCE_YOUR_CALM"]) {
  balancers[`HTTP/2 ${code}`] = withStreams((s) => s.close(http2.constants[`NGHTTP2_${code}`]));
}

for (const [name, server] of Object.entries(balancers)) {
  test(`a balancer without nodes: ${name}`, async (t) => {
    const url = await listen(t, server);
    const c = name.startsWith("HTTP/2")
      ? connect(t, url.replace("http:", "https:"), { tls: { ca: cert, servername: "localhost" } })
      : connect(t, url);
    const calls = [
      c.allowed(1, "x", "a"),
      c.authorizeMany(1, ["x"], "a"),
      c.get(1, "role", "a"),
      c.batchGet(1, []),
      c.getHistory(1, "a"),
      c.watch(1).next(),
    ];
    const outage = { code: "unavailable", reason: "unreachable" };
    await Promise.all(calls.map((call) => assert.rejects(call, outage)));
  });
}
