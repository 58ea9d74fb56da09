// The application of the benchmarks for Node.js. main.go describes its argument, input, and output.

import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { createClient as createRedis } from "redis";
import { createClient } from "../../../../rpc/client-ts/dist/index.js";

interface Setup {
  side: "writes" | "query" | "redis" | "library" | "authorize";
  postgres: string;
  redis?: string;
  nodes?: string[];
  nearBytes?: number;
  statements: Record<string, string>;
}

interface Batch {
  callers: number;
  requests: Request[];
}

interface Request {
  at: number;
  tenant: string;
  operation: string;
  user: string;
  write?: "debit" | "seen";
}

interface Answer {
  began: number;
  took?: number;
  allowed?: boolean;
  isLocal?: boolean;
  error?: string;
}

const pricedOperation = "docs.write";
const price = 2.5;

const setup: Setup = JSON.parse(process.argv[2] ?? "");
const database = new pg.Pool({ connectionString: setup.postgres, max: 4, idleTimeoutMillis: 0 });
const cache = setup.redis ? await connectRedis(setup.redis) : undefined;
const nearCache = { tenants: ["*"], bytes: setup.nearBytes };
const library = setup.nodes && createClient({ nodes: setup.nodes, nearCache });

function connectRedis(address: string) {
  // A timeout would cost each command a timer.
  return createRedis({ url: `redis://${address}`, commandOptions: { timeout: 0 } }).connect();
}

/** Returns the first row of a statement. Its name makes each connection prepare it once. */
async function run(name: string, ...values: string[]) {
  const { rows } = await database.query({ name, text: setup.statements[name] ?? "", values });
  return rows[0];
}

function decide(r: Request): Promise<boolean> | boolean {
  if (library) return library.allowed(r.tenant, r.operation, r.user);
  if (cache) return decideByRedis(cache, r);
  return setup.side === "query" && decideByQuery(r);
}

async function decideByQuery(r: Request) {
  const row = await run("decide", r.tenant, r.user);
  return row !== undefined && allows(r.operation, row.roles, row.features, Number(row.credits));
}

/** Takes one round trip if all keys exist. A free operation reads no balance. */
async function decideByRedis(redis: NonNullable<typeof cache>, r: Request) {
  const keys = [`roles:${r.tenant}:${r.user}`, `features:${r.tenant}`];
  if (r.operation === pricedOperation) keys.push(`credits:${r.tenant}`);
  const values = await redis.mGet(keys);
  for (const [i, key] of keys.entries()) {
    if (values[i] !== null) continue;
    const [statement = "", ...args] = key.split(":");
    const row = await run(statement, ...args);
    const value: string = row?.value ?? "";
    await redis.setEx(key, 3600, value);
    values[i] = value;
  }
  const [roles, features, credits] = values;
  return allows(r.operation, roles?.split(",") ?? [], features?.split(",") ?? [], Number(credits));
}

/** Has the roles and the price of docs/postgres.md. */
function allows(operation: string, roles: string[], features: string[], credits: number) {
  const covers = (permission: string) =>
    permission === operation ||
    (permission.endsWith("*") && operation.startsWith(permission.slice(0, -1)));
  const permits = (role: string) => {
    if (role === "editor") return covers("docs.*") && !covers("docs.delete");
    return role === "owner" || (role === "member" && covers("docs.read"));
  };
  const canPay = operation !== pricedOperation || credits >= price;
  return canPay && roles.some(permits) && features.some(covers);
}

async function serve(r: Request, now: () => number) {
  const answer: Answer = { began: now() };
  try {
    if (library && setup.side === "authorize") {
      const { allowed, freshness } = await library.authorize(r.tenant, r.operation, r.user);
      answer.allowed = allowed;
      answer.isLocal = freshness.source === "near";
    } else {
      answer.allowed = await decide(r);
    }
    answer.took = now() - answer.began;
    if (r.write === "seen") await run("seen", r.tenant, r.user);
    if (r.write === "debit") {
      await run("debit", r.tenant);
      await cache?.del(`credits:${r.tenant}`);
    }
  } catch (error) {
    answer.error = String(error);
  }
  return answer;
}

async function play({ callers, requests }: Batch) {
  const start = performance.now();
  const now = () => Math.round(1000 * (performance.now() - start));
  const localDecisions = () => library?.stats().localDecisions ?? 0;
  const before = localDecisions();
  const answers: Answer[] = new Array(requests.length);
  const running = new Set<Promise<void>>();
  for (const [i, r] of requests.entries()) {
    const wait = r.at - now();
    if (wait > 0) await sleep(wait / 1000); // sleep: paces the load
    if (running.size === callers) await Promise.race(running);
    const call = serve(r, now).then((answer) => {
      answers[i] = answer;
      running.delete(call);
    });
    running.add(call);
  }
  await Promise.all(running);
  return { answers, local: localDecisions() - before };
}

const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
for await (const line of lines) {
  const batch: Batch = JSON.parse(line);
  console.log('"ready"');
  await lines.next();
  const report = await play(batch);
  await lines.next();
  console.log(JSON.stringify(report));
}
process.exit();
