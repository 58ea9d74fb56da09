// The client against one real node, and on wrong ways to it.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import net from "node:net";
import { join } from "node:path";
import { describe, test } from "node:test";
import { promisify } from "node:util";
import { createClient, SmartCRMConsumer } from "@tenantry/client";
import { xxhash64 } from "../dist/xxhash.js";
import {
  complaints,
  connect,
  folder,
  freePort,
  inRepository,
  listen,
  near,
  newCertificate,
  newToken,
  startDocumentedNginx,
  startNginx,
  startNode,
  startOrigin,
  until,
} from "./servers.mjs";

const CREATE = "crm.leads.create";
const tls = { ca: newCertificate() };
const token = newToken("crm", "123");
const withoutRevoked = readFileSync(join(folder, "tokens.yaml"));
const revoked = newToken("revoked", "123");
const origin = await startOrigin();
const [node, secure, previous] = await Promise.all([
  startNode(origin, {
    tenants: { case: "lower" },
    kinds: { preset: "crm-live", overrides: { "user-status": { key_case: "lower" } } },
  }),
  startNode(origin, {
    tls: { cert: "tenantry.pem", key: "tenantry.key" },
    auth: { mode: "tokens", tokens_file: "tokens.yaml" },
  }),
  startNode(origin, {}, inRepository("bin/tenantry-previous")),
]);
const secureUrl = `https://localhost:${secure.port}`;
const verdict = ({ freshness, ...rest }) => rest;

describe("one node", { concurrency: 4 }, () => {
  test("a revoked token ends its copies", async (t) => {
    const client = connect(t, secureUrl, { tls, token: revoked });
    const permits = () => client.permits(123, CREATE, "user-1");
    await near(permits);
    await assert.rejects(client.permits("tenant-0001", CREATE, "user-1"), {
      code: "permission_denied",
    });
    writeFileSync(join(folder, "tokens.yaml"), withoutRevoked);
    await until(async () => (await permits().catch((e) => e)).code === "unauthenticated");
    assert.equal(client.stats().copies, 0);
  });

  test("typed reads", async (t) => {
    const c = connect(t, node.url);
    const status = { status: "active", roles: ["sales-manager"] };
    (await near(() => c.getUserStatus(123, "user-1"))).value.roles.push("admin");
    assert.deepEqual((await c.getUserStatus(123n, "user-1")).value, status);
    assert.deepEqual((await c.getRolePermissions(123, "admin")).value, ["crm.*"]);
    assert.equal((await c.getCreditCost(123, CREATE)).value, "2.5");
    assert.equal((await c.getCreditBalance(123, "user-1")).value, "100");
    assert.match((await c.getConfig(123, "currency")).value, /^[A-Z]{3}$/);
    assert.equal((await c.getHierarchy(123, "team-1")).value.parentId, "division-1");
    assert.match(
      JSON.stringify(await c.getHistory(123, "leads/7", { query: { a: "b c" } })),
      /user-1/,
    );
    assert.match(JSON.stringify(await c.getAuditLog(123, 7)), /user-1/);
    await assert.rejects(c.getHistory("nobody", 7), { code: "not_found" });
    await assert.rejects(c.get(123, "rol", "admin"), { code: "failed_precondition" });
    assert.equal((await near(() => c.get(123, "role", "x").catch((e) => e))).code, "not_found");
    const [found, missing] = await c.batchGet(123, [
      { kind: "user", key: "user-1" },
      { kind: "role", key: 7 },
    ]);
    assert.deepEqual([found.value.name, missing.code], ["User 1", "not_found"]);
    assert.deepEqual(complaints(c), []);
  });

  test("options bypass the copies", async (t) => {
    const c = connect(t, node.url);
    const get = (options) => c.get("tenant-0001", "role", "admin", options);
    const permits = (options) => c.permits("tenant-0001", CREATE, "user-1", options);
    const [{ freshness }] = await Promise.all([near(get), near(permits)]);
    assert.equal((await get({ maxAgeMs: 0 })).freshness.source, "origin");
    assert.equal((await permits({ maxAgeMs: 0 })).freshness.source, "origin");
    assert.notEqual((await get({ after: freshness })).freshness.source, "near");
    await assert.rejects(get({ minVersion: 99 }), { code: "unavailable", reason: "too_old" });
  });

  test("decisions from copies equal the decisions of nodes", async (t) => {
    const tenant = "tenant-0002";
    await origin.put(
      `${tenant}/credit-configs/crm.leads.update`,
      '{"creditCost":9007199254740993}',
    );
    await origin.put(`${tenant}/users/user-1/credits`, '{"availableCredits":9007199254740992}');
    const local = connect(t, node.url);
    const remotes = [node, previous].map(({ url }) => connect(t, url, { nearCache: undefined }));
    for (const userId of ["user-1", "user-3", "user-10", 42]) {
      for (const operation of [CREATE, "crm.leads.update", "crm.leads.view"]) {
        for (const [method, user] of [
          ["authorize", userId],
          ["permits", userId],
          ["checkCredits", { userId }],
          ["checkCredits"],
        ]) {
          const want = verdict(await near(() => local[method](tenant, operation, user)));
          const got = await Promise.all(remotes.map((c) => c[method](tenant, operation, user)));
          assert.deepEqual(got.map(verdict), [want, want]);
        }
      }
    }
    assert.equal(await local.allowed(tenant, "crm.leads.update", "user-1"), false);
  });

  test("a change reaches the copies in each spelling", async (t) => {
    const c = connect(t, node.url, { nearCache: { tenants: ["tenant-0003"] } });
    const calls = ["tenant-0003", "TENANT-0003"].flatMap((tenant) =>
      ["USER-1", "user-1", "User-1"].map((user) => () => c.permits(tenant, CREATE, user)),
    );
    for (const call of calls) assert.ok((await near(call)).allowed);
    await origin.put("tenant-0003/user-status/user-1", '{"status":"suspended"}');
    for (const call of calls)
      await until(async () => (await call()).reasons[0]?.code === "user_inactive");
  });

  test("SmartCRMConsumer has the results of a consumer with maps", async (t) => {
    const crm = new SmartCRMConsumer({
      nodes: [node.url],
      client: undefined,
      tenantId: 123,
      timeoutMs: 20_000,
    });
    t.after(() => crm.close());
    await crm.initialize();
    assert.equal(await crm.checkCredits(CREATE, "user-1"), true);
    assert.equal(await crm.getCreditCost(CREATE), 2.5);
    for (const unknown of ["x", 7, "", undefined]) {
      assert.equal(await crm.checkCredits(unknown, "user-1"), false);
      assert.equal(await crm.checkCredits(CREATE, unknown), false);
      assert.equal(await crm.getCreditCost(unknown), undefined);
      assert.equal(await crm.getRolePermissions(unknown), null);
      assert.equal(await crm.getHierarchy(unknown), null);
    }
    await until(async () => (await crm.getUserProfile("user-1")) && crm.cacheStats.referenceHits);
  });

  test("the hash gives the partitions of the node", async () => {
    for (let length = 1; length <= 64; length += 3) {
      const tenant = "b0a6e370-c1e5-43d1-94e0-55ed792274c4".repeat(2).slice(0, length);
      const response = await fetch(`${node.url}/tenantry.v1.ClusterService/GetRing`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ tenant }),
      });
      const { partition = 0, ring } = await response.json();
      assert.equal(xxhash64(tenant) % BigInt(ring.partitions), BigInt(partition));
    }
  });

  test("a script ends by itself, and after close with open calls", async (t) => {
    const silent = await listen(t, net.createServer());
    const script = `const { createClient } = require("@tenantry/client");
      const [idle, stuck, watching] = ${JSON.stringify([[node.url, silent], [silent], [node.url]])}
        .map((nodes) => createClient({ nodes, timeoutMs: 100_000, nearCache: { tenants: ["*"] } }));
      (async () => {
        const open = stuck.get(123, "role", "admin").catch((error) => error.reason);
        console.log(await idle.allowed(123, "${CREATE}", "user-1"));
        for await (const _ of idle.watch(123, { proofs: true })) break;
        for await (const _ of watching.watch(123, { proofs: true })) setTimeout(() => watching.close(), 1500);
        await stuck.close();
        console.log(await open);
      })()`;
    const options = { timeout: 25_000, cwd: inRepository("rpc/client-ts"), env: {} };
    assert.equal(
      (await promisify(execFile)(process.execPath, ["-e", script], options)).stdout,
      "true\nclosed\n",
    );
  });

  test("nginx as documented passes sessions and watches", async (t) => {
    const c = connect(t, await startDocumentedNginx(node), { tls, route: false });
    await near(() => c.authorize(123, CREATE, "user-1"));
    // More than the 1 MiB at which nginx ends a request by default.
    const reads = Array.from({ length: 2500 }, (_, i) =>
      c.get(123, "role", `${i}`.padEnd(500)).catch((e) => e.code),
    );
    assert.deepEqual(new Set(await Promise.all(reads)), new Set(["not_found"]));
    for await (const event of c.watch("tenant-0004", { kinds: ["role"], proofs: true })) {
      if (event.value?.permissions[0] === "x") break;
      await origin.put("tenant-0004/roles/viewer", '{"permissions":["x"]}');
    }
    assert.deepEqual(complaints(c), []);
  });

  test("without sessions, calls work and one line says why", async (t) => {
    const proxy = (flags) =>
      startNginx(
        (at) => `server { listen ${at} ${flags}; location /cache/ { proxy_pass ${node.url}/; }
        ssl_certificate tenantry.pem; ssl_certificate_key tenantry.key; }`,
      );
    for (const url of [
      `http://127.0.0.1:${await proxy("")}/cache`,
      `https://localhost:${await proxy("ssl")}/cache`,
      `https://localhost:${await proxy("ssl http2")}/cache`,
    ]) {
      const c = connect(t, url, { tls });
      for (let i = 0; i < 5; i++) {
        assert.ok(await c.allowed(123, CREATE, "user-1"));
        assert.notEqual((await c.get(123, "role", "admin")).freshness.source, "near");
      }
      assert.ok((await c.watch(123, { proofs: true }).next()).value.position);
      assert.equal(c.log.length, 1);
      assert.ok(c.log[0].includes(url));
      assert.match(c.log[0], /HTTP\/2/);
    }
  });

  test("an error names the address and the next step", async (t) => {
    const pages = await startNginx(
      (at) => `server { listen ${at}; default_type text/html;
      location /200 { return 200 "<html>Sign in</html>"; } location /302 { return 302 /200; }
      location /403 { return 403; } location /404 { return 404; } location /502 { return 502; } }`,
    );
    for (const [url, step, options = { tls, token }] of [
      [`https://${node.rpc}`, /use an http:/],
      [`http://${secure.rpc}`, /https:/],
      [node.admin, new RegExp(`admin port.*rpc port, ${node.rpc}`)],
      [secure.admin.replace("127.0.0.1", "localhost"), /rpc port/],
      [`http://${origin.redis}`, /rpc port|a node runs/],
      [origin.url, /rpc port/],
      [`${node.url}/api`, /like a node \(.+\).*rpc port/],
      [`http://127.0.0.1:${await freePort()}`, /ECONNREFUSED.*a node runs/],
      [secureUrl, /option token/, { tls }],
      [secureUrl, /option tls/, { token }],
      [secure.url, /host name/],
      ...[200, 302, 403, 404, 502].map((n) => [
        `http://127.0.0.1:${pages}/${n}`,
        /HTML page.*proxy/,
      ]),
    ]) {
      const c = connect(t, url, options);
      const crm = new SmartCRMConsumer({ client: c, tenantId: 123 });
      const calls = [
        crm.initialize(),
        crm.getRolePermissions("admin"),
        crm.checkCredits(CREATE, 1),
        c.getHistory(123, 1),
        c.watch(123, { proofs: true }).next(),
      ];
      for (const { reason } of await Promise.allSettled(calls)) {
        assert.ok(reason?.message.includes(url), `${url}: ${reason}`);
        assert.match(reason.message, step);
      }
    }
  });

  test("bad arguments reach no node", async (t) => {
    const invalid = { code: "invalid_argument", message: /^(?!.*secret)/ };
    const nodes = [node.url];
    for (const url of [node.rpc, `redis://${node.rpc}`, `http://a:secret@${node.rpc}`, undefined]) {
      assert.throws(() => createClient({ nodes: [url] }), invalid);
    }
    for (const options of [
      { nodes: [] },
      { timeout: 1 },
      { timeoutMs: "1" },
      { nearCache: true },
      { nearCache: { tenants: ["*a"] } },
    ]) {
      assert.throws(() => createClient({ nodes, ...options }), invalid);
    }
    const c = connect(t, nodes);
    for (const id of [
      undefined,
      null,
      "",
      "..",
      "a\n",
      "\ud800",
      "é".repeat(257),
      1.5,
      2 ** 53,
      {},
    ]) {
      await assert.rejects(c.get(id, "role", "admin"), invalid);
      await assert.rejects(c.get(123, "role", id), invalid);
      await assert.rejects(c.permits(123, id, "user-1"), invalid);
      await assert.rejects(c.checkCredits(123, CREATE, { userId: id }), invalid);
    }
    await assert.rejects(c.checkCredits(123, CREATE, "user-1"), invalid);
    await assert.rejects(c.checkCredits(123, CREATE, { user: "user-1" }), invalid);
    for (const options of [{ maxAge: 0 }, 0, null]) {
      await assert.rejects(c.get(123, "role", "admin", options), invalid);
      await assert.rejects(c.batchGet(123, [], options), invalid);
      await assert.rejects(c.getHistory(123, 1, options), invalid);
      await assert.rejects(c.watch(123, options).next(), invalid);
      for (const method of ["authorize", "permits", "allowed"]) {
        await assert.rejects(c[method](123, CREATE, "user-1", options), invalid);
      }
    }
    await assert.rejects(c.checkCredits(123, CREATE, { userId: 1, maxAge: 0 }), invalid);
    await assert.rejects(c.authorize(123, CREATE, 1, { maxAgeMs: null }), invalid);
    await assert.rejects(c.batchGet(123, "role"), invalid);
    await assert.rejects(c.getHistory(123, "../users/user-1"), invalid);
    assert.equal(c.stats().sessionReads + c.stats().unaryCalls, 0);
  });
});
