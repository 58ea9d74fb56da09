// A client must not feed a peak. The shared cases cover the budget for retries.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import http from "node:http";
import http2 from "node:http2";
import net from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { Call } from "../dist/calls.js";
import { Line } from "../dist/line.js";
import { Outbox, SessionQuestion } from "../dist/outbox.js";
import { Overload, OverloadBudget } from "../dist/overload.js";
import { Pool } from "../dist/pool.js";
import { Window } from "../dist/window.js";
import { connect, folder, listen, newCertificate, until } from "./servers.mjs";

const cert = newCertificate();
const key = readFileSync(join(folder, "tenantry.key"));
const times = (n, call) => Promise.all(Array.from({ length: n }, call));

/** Returns a function that sends a request in a pool. It reports whether there is an answer. */
async function poolOf(t, server, tls) {
  const { host, hostname, port } = new URL(await listen(t, server));
  const origin = `${tls ? "https" : "http"}://${host}`;
  const overload = new Overload(new OverloadBudget());
  const pool = new Pool(origin, { host: hostname, port: Number(port) }, tls, 60_000, overload);
  t.after(() => pool.close());
  return async (path = "/", signal = AbortSignal.timeout(60_000)) => {
    try {
      const { body } = await pool.send({ method: "GET", path, headers: {} }, signal);
      for await (const _ of body);
      return true;
    } catch {
      return false;
    }
  };
}

test("a refusal before the protocol is busy", async (t) => {
  let requests = 0;
  const server = http.createServer((req, res) => {
    requests++;
    req.resume();
    res.writeHead(503, { "content-type": "application/json", "retry-after": "1" });
    res.end('{"error":"limit exceeded: active calls","reason":"busy"}');
  });
  const c = connect(t, await listen(t, server));
  for (let i = 0; i < 300; i++) await assert.rejects(c.allowed(1, "x", "a"), { reason: "busy" });
  assert.ok(requests <= 350, `${requests} requests`);
});

for (const [name, tls] of Object.entries({ plain: undefined, TLS: { ca: cert } })) {
  test(`closed connections cause no storm of dials: ${name}`, async (t) => {
    let dials = 0;
    const server = net.createServer((socket) => dials++ + socket.destroy());
    const send = await poolOf(t, server, tls);
    const began = performance.now();
    for (let i = 0; i < 300; i++) assert.equal(await send(), false);
    assert.ok(dials <= 22 + (20 * (performance.now() - began)) / 1000, `${dials} dials`);
  });
}

test("open connections serve while dials are refused", async (t) => {
  const server = http.createServer((_, res) => res.end());
  const send = await poolOf(t, server);
  const now = performance.now();
  t.mock.method(performance, "now", () => now); // a busy machine must not look like a dead node
  assert.ok(await send());
  net.Server.prototype.close.call(server); // it keeps its connections
  assert.deepEqual(await times(50, () => send()), Array(50).fill(true));
});

test("a timeout keeps a connection that gets other answers", async (t) => {
  let dials = 0;
  let slowSince;
  const server = http2.createSecureServer({ cert, key }, (req, res) => {
    if (req.url === "/slow") slowSince = performance.now();
    else res.end();
  });
  server.on("connection", () => dials++);
  const send = await poolOf(t, server, { ca: cert, servername: "localhost" });
  assert.ok(await send());
  const abort = new AbortController();
  const slow = send("/slow", abort.signal);
  await until(() => performance.now() - slowSince > 150);
  assert.ok(await send());
  abort.abort();
  assert.equal(await slow, false);
  assert.ok(await send());
  assert.equal(dials, 1);
});

test("a line gives the oldest timely call, or else the newest", () => {
  let seed = 1;
  const random = (n) => {
    seed = (seed * 48_271) % 2_147_483_647;
    return seed % n;
  };
  const line = new Line((call) => call.lateAt);
  const want = [];
  for (let now = 0; now < 50_000; now += random(10)) {
    if (random(100) < 52) {
      want.push({ lateAt: now + random(200) });
      line.push(want.at(-1));
    } else {
      const timely = want.findIndex((call) => now < call.lateAt);
      assert.equal(line.pop(now), want.splice(timely, 1)[0]);
    }
    assert.equal(line.length, want.length);
  }
});

test("a session sends timely reads first, and none that nobody waits for", (t) => {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const outbox = new Outbox();
  const add = (tenant) => {
    const call = new Call(1000);
    outbox.add(new SessionQuestion(call, tenant, { case: "authorize" }));
    return call;
  };
  const send = () => outbox.next(0n).reads.map((read) => read.tenant);
  add("late");
  now = 300;
  add("aborted").end();
  add("timely");
  assert.deepEqual(send(), ["timely", "late"]);

  for (let i = 0; i < 4000; i++) outbox.narrow();
  for (let i = 0; i < 100; i++) add(`t${i}`);
  assert.equal(send().length, 62);
  outbox.tick();
  assert.equal(send().length, 16);
});

test("a narrow window widens with timely answers", () => {
  const window = new Window();
  window.answer(10, 11, false);
  assert.deepEqual([window.isOvertaken(5), window.isOvertaken(20)], [true, false]);
  window.narrow(100);
  assert.equal(window.limit, 50);
  window.answer(1000, 1001, false);
  window.answer(1000, 1500, true);
  assert.equal(window.limit, 51);
});
