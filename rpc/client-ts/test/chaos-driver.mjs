// Makes the calls of cmd/chaos, which checks the answers. Both are lines of JSON.
import { createInterface } from "node:readline";
import { createClient } from "../dist/index.js";

const client = createClient({ ...JSON.parse(process.argv[2]), nearCache: { tenants: ["*"] } });

let unsent = "";

function flush() {
  process.stdout.write(unsent);
  unsent = "";
}

function send(message) {
  if (!unsent) setImmediate(flush);
  unsent += `${JSON.stringify(message)}\n`;
}

async function answer(line) {
  const { id, method, args, ...options } = JSON.parse(line);
  if (method !== "get") options.acceptStaleMs = 24 * 3_600_000; // the checker judges the age
  if (Object.keys(options).length > 0) args.push(options);
  try {
    const { json, allowed, reasons, cost, available, freshness } = await client[method](...args);
    send({ id, json, allowed, reasons, cost, available, freshness });
  } catch (error) {
    if (error.name !== "TenantryError") throw error;
    send({ id, code: error.code, message: error.message, freshness: error.freshness });
  }
}

createInterface({ input: process.stdin })
  .on("line", answer)
  .on("close", () => client.close());
send("ready");
