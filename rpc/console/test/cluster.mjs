// Starts a Redis, the sample origin, and nodes as processes, and a browser that looks at them.

import { execFileSync, spawn } from "node:child_process";
import { existsSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import http from "node:http";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { chromium } from "playwright-core";

const binary =
  process.env.TENANTRY_BINARY ?? fileURLToPath(new URL("../../../bin/tenantry", import.meta.url));

function onPath(name) {
  const folders = process.env.PATH.split(delimiter);
  const found = folders.map((folder) => join(folder, name)).find(existsSync);
  if (!found) throw new Error(`${name} is not on PATH: install it, or set CHROMIUM`);
  return found;
}

export const launch = () =>
  chromium.launch({
    executablePath: process.env.CHROMIUM ?? onPath("chromium"),
    args: [
      "--disable-gpu",
      "--disable-quic",
      "--disable-background-networking",
      "--disable-component-update",
      "--disable-sync",
    ],
  });

/** freePorts returns unused ports: above those of chaos, below those of outgoing connections. */
async function freePorts(count) {
  const free = (port) =>
    new Promise((resolve) => {
      const server = createServer().once("error", () => resolve(false));
      server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
    });
  for (;;) {
    const first = 30_000 + Math.floor(Math.random() * (2700 - count));
    const ports = Array.from({ length: count }, (_, i) => first + i);
    if ((await Promise.all(ports.map(free))).every(Boolean)) return ports;
  }
}

/** until repeats check until it returns a value. */
export async function until(what, check, limit = 30_000) {
  const end = Date.now() + limit;
  for (;;) {
    const value = await check();
    if (value) return value;
    if (Date.now() > end) throw new Error(`not within ${limit} ms: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

/** proxy serves the admin port of its field "node" below a path, as a load balancer does. */
export async function proxy(t, prefix, node) {
  const self = { node };
  const server = http.createServer((req, res) => {
    if (!req.url.startsWith(prefix)) return res.writeHead(404).end();
    const url = self.node.url + req.url.slice(prefix.length);
    const out = http.request(url, { method: req.method, headers: req.headers }, (answer) => {
      answer.on("error", () => res.destroy());
      answer.pipe(res.writeHead(answer.statusCode, answer.headers));
    });
    out.on("error", () => (res.headersSent ? res.destroy() : res.writeHead(502).end()));
    res.on("close", () => out.destroy());
    req.pipe(out);
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => server.close().closeAllConnections());
  self.url = `http://127.0.0.1:${server.address().port}${prefix}`;
  return self;
}

export class Cluster {
  #folder = mkdtempSync(join(tmpdir(), "tenantry-console-"));
  #processes = [];
  #kill = () => this.#processes.forEach((p) => p.kill("SIGKILL"));
  nodes = {};

  constructor() {
    process.on("exit", this.#kill);
  }

  #start(name, command, args, env = {}) {
    const log = openSync(join(this.#folder, `${name}.log`), "w");
    const process_ = spawn(command, args, {
      cwd: this.#folder,
      env: { PATH: process.env.PATH, HOME: this.#folder, ...env },
      stdio: ["ignore", log, log],
    });
    this.#processes.push(process_);
    return process_;
  }

  log(name) {
    return readFileSync(join(this.#folder, `${name}.log`), "utf8");
  }

  /** services starts Redis and the sample origin. */
  async services(...originArgs) {
    [this.redis, this.origin] = await freePorts(2);
    this.#start("redis", "redis-server", [
      "--port",
      this.redis,
      "--bind",
      "127.0.0.1",
      "--save",
      "",
      "--appendonly",
      "no",
    ]);
    await until("Redis answers", () => this.log("redis").includes("Ready to accept connections"));
    this.startOrigin(...originArgs);
    await until("the origin answers", () =>
      fetch(`http://127.0.0.1:${this.origin}/`).then(
        (r) => r.ok,
        () => false,
      ),
    );
  }

  /** database starts PostgreSQL. It returns its URL, and a function that stops it. */
  async database(sql) {
    const servers = fileURLToPath(new URL("../../../deploy/examples/servers", import.meta.url));
    // The server ends with the input of its shell, so also if this process dies.
    const script = 'source "$0"; start_postgres; psql -qc "$1"; echo "$PGHOST"; cat; kill -INT $!';
    const shell = spawn("bash", ["-ec", script, servers, sql], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    const host = await until("PostgreSQL answers", () => shell.stdout.read()?.toString().trim());
    return { url: `postgres://postgres@/postgres?host=${host}`, stop: () => shell.stdin.end() };
  }

  /** migrate installs the triggers for a configuration in variables. */
  migrate(env) {
    execFileSync(binary, ["postgres", "apply", "/dev/null"], { env, stdio: ["ignore", 2, 2] });
  }

  startOrigin(...args) {
    this.originProcess = this.#start("origin", binary, [
      "sample-wrapper",
      "--listen",
      `127.0.0.1:${this.origin}`,
      "--redis",
      `127.0.0.1:${this.redis}`,
      "--latency",
      "5ms",
      ...args,
    ]);
  }

  /** node starts a node, and returns once it has its ports. */
  async node(name, env = {}, args = ["serve"]) {
    const [rpc, admin, gossip] = await freePorts(3);
    const first = Object.values(this.nodes)[0];
    const node = { name, rpc, admin, gossip, url: `http://127.0.0.1:${admin}/` };
    node.process = this.#start(name, binary, args, {
      TENANTRY_NODE_NAME: name,
      TENANTRY_LISTEN_RPC: `127.0.0.1:${rpc}`,
      TENANTRY_LISTEN_ADMIN: `127.0.0.1:${admin}`,
      TENANTRY_LISTEN_GOSSIP: `127.0.0.1:${gossip}`,
      TENANTRY_CLUSTER_JOIN: first ? `127.0.0.1:${first.gossip}` : "",
      TENANTRY_REDIS_ADDRESSES: `127.0.0.1:${this.redis}`,
      TENANTRY_ORIGIN_URL: `http://127.0.0.1:${this.origin}`,
      ...env,
    });
    this.nodes[name] = node;
    await until(`${name} has its ports`, () =>
      fetch(`${node.url}healthz`).then(
        (r) => r.ok,
        () => false,
      ),
    );
    return node;
  }

  ready(name) {
    return until(`${name} is ready`, () =>
      fetch(`${this.nodes[name].url}readyz`).then(
        (r) => r.ok,
        () => false,
      ),
    );
  }

  async demo(...args) {
    const ports = await freePorts(350); // those of the Redis protocol begin at 309
    const log = `demo`;
    this.#start(log, binary, ["demo", "--base-port", ports[0], "--latency", "20ms", ...args]);
    await until("the demo is ready", () => this.log(log).includes("Ctrl-C ends the demo."));
    return this.log(log)
      .match(/http:\/\/\S+\/\n/)[0]
      .trim();
  }

  read(name, tenant) {
    return fetch(
      `http://127.0.0.1:${this.nodes[name].rpc}/v1/tenants/${tenant}/entries/` +
        "credit-config/crm.leads.create",
    );
  }

  /** call calls a method of ClusterService. */
  async call(name, method, request = {}) {
    const res = await fetch(`${this.nodes[name].url}tenantry.v1.ClusterService/${method}`, {
      method: "POST",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify(request),
    });
    return res.json();
  }

  liveOnOwners(name, tenant) {
    return until(`${tenant} is live on several owners`, async () => {
      const { nodes } = await this.call(name, "GetTenant", { tenant });
      return nodes?.every((n) => n.state === "TENANT_STATE_LIVE");
    });
  }

  /** list returns a list of the origin. */
  async list(tenant, path) {
    return (await fetch(`http://127.0.0.1:${this.origin}/api/tenants/${tenant}/${path}`)).json();
  }

  publish(tenant, topic, event) {
    execFileSync(binary, ["publish", tenant, topic, "--redis", `127.0.0.1:${this.redis}`], {
      input: JSON.stringify(event),
      stdio: "pipe",
    });
  }

  changeCost(tenant, cost) {
    return fetch(
      `http://127.0.0.1:${this.origin}/api/tenants/${tenant}/credit-configs/crm.leads.create`,
      {
        method: "PUT",
        body: JSON.stringify({ creditCost: cost }),
      },
    );
  }

  async stop() {
    this.#kill();
    process.off("exit", this.#kill);
    await Promise.all(
      this.#processes.map(
        (p) =>
          p.exitCode !== null || p.signalCode !== null || new Promise((r) => p.once("exit", r)),
      ),
    );
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
