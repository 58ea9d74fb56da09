// Real servers for tests, on free ports of 127.0.0.1. They end with the process.

import { execFileSync, spawn } from "node:child_process";
import { randomBytes, randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import https from "node:https";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { createClient } from "@tenantry/client";

export const inRepository = (path) => fileURLToPath(new URL(`../../../${path}`, import.meta.url));
const tenantry = inRepository("bin/tenantry");
export const folder = mkdtempSync(join(tmpdir(), "tenantry-client-"));
const children = [];

process.on("exit", () => {
  for (const child of children) child.kill("SIGKILL");
  rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

/** Repeats a check until it returns something true and does not throw. */
export async function until(check, ms = 30_000) {
  for (const end = performance.now() + ms; ; await sleep(20)) {
    let cause;
    try {
      const result = await check();
      if (result) return result;
    } catch (error) {
      cause = error;
    }
    if (performance.now() > end) throw new Error(`still false: ${check}`, { cause });
  }
}

/** Repeats a call until a copy answers it. */
export const near = (call) => until(() => call().then((a) => a.freshness.source === "near" && a));

/** Returns the answer of a call if copies have it. Otherwise it aborts the call. */
export function atOnce(call) {
  const abort = new AbortController();
  const answer = call({ signal: abort.signal });
  abort.abort("waits");
  return answer.catch((error) => (error === "waits" ? undefined : Promise.reject(error)));
}

/** Stops the event loop. */
export const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

/** Returns a client with a near cache and a `log`, until the end of the test. */
export function connect(t, urls, options) {
  const log = [];
  const defaults = {
    nearCache: { tenants: ["*"] },
    timeoutMs: 20_000,
    logger: { warn: (line) => log.push(line) },
  };
  const client = createClient({ nodes: [urls].flat(), ...defaults, ...options });
  t.after(() => client.close());
  return Object.assign(client, { log });
}

/** Returns the log of a client, without the line that a stall during its first call causes. */
export const complaints = (client) =>
  client.log.filter((line) => !line.includes("the stream got no answer"));

/** Serves until the end of the test, and returns the URL. */
export async function listen(t, server) {
  const sockets = [];
  server.on("connection", (socket) => sockets.push(socket));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return `http://127.0.0.1:${server.address().port}`;
}

/**
 * Returns an even port below the range of outgoing connections, so that it stays free. The process
 * holds the next port, which keeps the other test files away. Go tests and chaos stay below 30000.
 */
export async function freePort() {
  const take = (port) => {
    const server = net.createServer().listen(port, "127.0.0.1");
    return once(server, "listening").then(
      () => server.unref(),
      () => undefined,
    );
  };
  for (;;) {
    const port = 2 * randomInt(15_000, 16_384);
    const server = (await take(port + 1)) && (await take(port));
    if (!server) continue;
    await once(server.close(), "close");
    return port;
  }
}

export function run(command, ...args) {
  return execFileSync(command, args, { cwd: folder, encoding: "utf8", stdio: "pipe" }).trim();
}

/** Starts a server, and waits until it listens on the port. */
export async function start(port, command, args, env) {
  const log = join(folder, `${port}.log`);
  const output = openSync(log, "a");
  const child = spawn(command, args, {
    cwd: folder,
    env: { PATH: `${process.env.PATH}:/usr/sbin`, ...env },
    stdio: ["ignore", output, output],
  });
  child.unref();
  children.push(child);
  await until(async () => {
    if (child.exitCode !== null) return true;
    const socket = net.connect(port, "127.0.0.1");
    await once(socket, "connect");
    return socket.destroy();
  });
  if (child.exitCode !== null) throw new Error(`${command}: ${readFileSync(log)}`);
  return child;
}

export async function stop(child, signal = "SIGKILL") {
  child.kill(signal);
  await until(() => child.exitCode !== null || child.signalCode !== null);
}

/** Starts Redis and the sample origin. */
export async function startOrigin(...flags) {
  const [redisPort, port] = [await freePort(), await freePort()];
  const [redis, address] = [`127.0.0.1:${redisPort}`, `127.0.0.1:${port}`];
  await start(redisPort, "redis-server", [
    "--bind",
    "127.0.0.1",
    "--port",
    redisPort,
    "--save",
    "",
  ]);
  await start(port, tenantry, [
    "sample-wrapper",
    `--listen=${address}`,
    `--redis=${redis}`,
    "--latency=0s",
    ...flags,
  ]);
  const url = `http://${address}`;
  const put = async (path, body) => {
    const response = await fetch(`${url}/api/tenants/${path}`, { method: "PUT", body });
    if (!response.ok) throw new Error(await response.text());
    return response.json();
  };
  return { redis, url, put };
}

export async function startNode(origin, config, binary = tenantry, usedPort = undefined) {
  const port = usedPort ?? (await freePort());
  const [rpc, admin, gossip] = [port, await freePort(), await freePort()].map(
    (p) => `127.0.0.1:${p}`,
  );
  const name = `node-${port}`;
  const base = {
    node: { name },
    listen: { rpc, admin, gossip },
    redis: { addresses: [origin.redis] },
    origin: { url: origin.url, timeout: "15s" }, // the origin may stall for seconds
  };
  writeFileSync(join(folder, `${name}.yaml`), JSON.stringify({ ...base, ...config }));
  const scheme = config?.tls ? "https" : "http";
  const node = {
    name,
    port,
    rpc,
    gossip,
    output: () => readFileSync(join(folder, `${port}.log`), "utf8"),
    url: `${scheme}://${rpc}`,
    admin: `${scheme}://${admin}`,
  };
  node.start = async () => {
    node.process = await start(port, binary, ["serve", "--config", `${name}.yaml`]);
    const readyz = `${node.admin}/readyz`;
    if (config?.tls) {
      const ca = readFileSync(join(folder, config.tls.cert));
      await until(async () => (await fetchWithTls(readyz, { ca })).ready);
    } else {
      await until(async () => (await fetch(readyz)).ok);
    }
    return node;
  };
  return node.start();
}

/** Returns the JSON of a response with any status. The options are those of `https.request`. */
export async function fetchWithTls(url, options, body = undefined) {
  const request = https.request(url, { agent: false, servername: "localhost", ...options });
  const [response] = await once(request.end(body), "response");
  return json(response);
}

/** Writes FILE.pem and FILE.key for localhost and further names, and returns the certificate. */
export function newCertificate(file = "tenantry", ...further) {
  const key = `-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ${file}.key`;
  const hosts = ["DNS:localhost", "DNS:tenantry-node", ...further].join(",");
  const names = `-subj /CN=test -addext subjectAltName=${hosts}`;
  run("openssl", ...`req -x509 -days 2 ${key} ${names} -out ${file}.pem`.split(" "));
  return readFileSync(join(folder, `${file}.pem`));
}

/**
 * Returns the setup of docs/security.md, for tests that restart a node. `protect` adds tokens, TLS,
 * and encrypted gossip to the configuration of a node. `access` has the options of its clients.
 */
export function newProtection() {
  const ca = newCertificate("protected", "IP:127.0.0.1");
  const files = { cert: "protected.pem", key: "protected.key" };
  const forPeers = {
    tls: { ...files, ca: files.cert },
    secret_keys: [randomBytes(32).toString("base64")],
    peer_secret: randomBytes(32).toString("base64"),
  };
  const protect = (config = {}) => ({
    ...config,
    tls: files,
    auth: { mode: "tokens", tokens_file: "tokens.yaml" },
    cluster: { ...config.cluster, ...forPeers },
  });
  return { protect, access: { tls: { ca }, token: newToken("protected", "*") } };
}

export function newToken(name, tenants) {
  return run(tenantry, "token", "new", "--name", name, "--tenants", tenants, "--file=tokens.yaml");
}

/** Starts nginx with the text that `server` returns for an address, and returns the port. */
export async function startNginx(server) {
  const port = await freePort();
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
    (p) => `${p}_temp_path temp;`,
  );
  const file = join(folder, `${port}.conf`);
  writeFileSync(
    file,
    `daemon off; master_process off; pid ${port}.pid; events {}
     http { access_log off; ${paths.join(" ")} ${server(`127.0.0.1:${port}`)} }`,
  );
  await start(port, "nginx", ["-p", folder, "-e", "stderr", "-c", file]);
  return port;
}

/** Starts nginx as docs/libraries.md configures it, and returns its URL. */
export async function startDocumentedNginx(node) {
  const [, text] = /```nginx\n(.*?)```/s.exec(readFileSync(inRepository("docs/libraries.md")));
  const port = await startNginx((at) =>
    text.replace("443", at).replaceAll(/10\.0\.0\.\d:7070/g, node.rpc),
  );
  return `https://localhost:${port}`;
}
