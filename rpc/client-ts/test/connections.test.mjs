// Which certificates the client accepts, and answers that end their connection.

import assert from "node:assert/strict";
import dns from "node:dns";
import { readFileSync } from "node:fs";
import http from "node:http";
import http2 from "node:http2";
import https from "node:https";
import { join } from "node:path";
import { describe, test } from "node:test";
import { connectNodeAdapter } from "@connectrpc/connect-node";
import { EntitlementService } from "../dist/gen/tenantry/v1/entitlement_pb.js";
import { connect, folder, listen, run } from "./servers.mjs";

const read = (file) => readFileSync(join(folder, file), "utf8");

function issue(name, issuer, more = "") {
  const key = `-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ${name}.key`;
  const signer = issuer ? `-CA ${issuer}.pem -CAkey ${issuer}.key` : "";
  const command = `req -x509 ${key} -subj /CN=${name} -out ${name}.pem ${signer} ${more}`;
  run("openssl", ...command.trim().split(/ +/));
  return read(`${name}.pem`);
}

const root = issue("root");
const foreign = issue("foreign");
const intermediate = issue("intermediate", "root");
const sibling = issue("sibling", "root");
const leaf = issue(
  "node",
  "intermediate",
  "-addext basicConstraints=critical,CA:FALSE -addext subjectAltName=IP:127.0.0.1,DNS:node.test",
);
const files = { cert: leaf + intermediate, key: read("node.key") };

const authorize = () => ({ allowed: true, freshness: { state: 1 }, rules: 3 });
const allow = connectNodeAdapter({ routes: (r) => r.service(EntitlementService, { authorize }) });
const plain = { nearCache: undefined, route: false };
const ask = (c) => c.allowed(1, "docs.write", "ann");

const servers = {
  "HTTP/1.1": (options) => https.createServer(options, allow),
  "HTTP/2": (options) => http2.createSecureServer(options, allow),
};
for (const [protocol, createServer] of Object.entries(servers)) {
  describe(`certificates with ${protocol}`, () => {
    async function askAs(t, host, tls) {
      // Nodes refuse a name with a final dot in the handshake, as each server in Go does.
      const SNICallback = (name, done) => done(name.endsWith(".") ? new Error("a dot") : null);
      const { port } = new URL(await listen(t, createServer({ ...files, SNICallback })));
      const { lookup } = dns;
      const fake = t.mock.method(dns, "lookup", (_, ...rest) => lookup("127.0.0.1", ...rest));
      try {
        return await ask(connect(t, `https://${host}:${port}`, { ...plain, tls }));
      } finally {
        fake.mock.restore();
      }
    }

    test("the authority may be an intermediate one", async (t) => {
      assert.ok(await askAs(t, "node.test", { ca: root }));
      assert.ok(await askAs(t, "node.test", { ca: intermediate }));
    });

    test("the name may end with a dot", async (t) => {
      assert.ok(await askAs(t, "node.test.", { ca: root }));
      assert.ok(await askAs(t, "other.test", { ca: root, servername: "node.test." }));
    });

    test("other authorities are refused", async (t) => {
      for (const ca of [foreign, sibling, undefined]) {
        await assert.rejects(askAs(t, "node.test", { ca }), /failed the TLS handshake/);
      }
    });

    test("other names are refused", async (t) => {
      for (const host of ["other.test", "other.test.", "node.test.other."]) {
        await assert.rejects(askAs(t, host, { ca: intermediate }), /altnames/);
      }
    });
  });
}

for (const scheme of ["http", "https"]) {
  test(`an answer may end its connection: ${scheme}`, async (t) => {
    const sockets = [];
    const handler = (req, res) => {
      sockets.push(req.socket);
      if (sockets.length === 2 || sockets.length === 3) {
        res.setHeader("connection", "close");
        req.socket.destroySoon = () => {}; // it stays open, so only the header stops the client
      }
      allow(req, res);
    };
    const server =
      scheme === "https" ? https.createServer(files, handler) : http.createServer(handler);
    server.keepAliveTimeout = 0;
    const url = (await listen(t, server)).replace("http", scheme);
    const c = connect(t, url, { ...plain, tls: { ca: root } });
    // Without its timers, the client cannot mistake a busy machine for a silent connection.
    t.mock.timers.enable({ apis: ["setInterval"] });
    for (let i = 0; i < 5; i++) {
      assert.ok(await ask(c));
      await new Promise(setImmediate); // the connection returns to the pool
    }
    const connections = sockets.map((socket) => sockets.indexOf(socket));
    assert.deepEqual(connections, [0, 0, 2, 3, 3]);
    assert.equal(c.stats().unaryCalls, 5);
    assert.equal(c.stats().failovers, 0);
  });
}
