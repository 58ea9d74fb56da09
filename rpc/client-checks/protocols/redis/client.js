// client.js LIBRARY PORT PASSWORD CA answers each command on its input with a line of JSON.
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { Redis } from "ioredis";
import { BasicClientSideCache, createClient } from "redis";

const [library, port, password, caFile] = process.argv.slice(2);
const ca = readFileSync(caFile);
const isIORedis = library === "ioredis";
const clientSideCache = new BasicClientSideCache({ ttl: 600_000 });
const client = isIORedis
  ? new Redis({ port, password, tls: { ca }, lazyConnect: true })
  : createClient({ socket: { port, tls: true, ca }, password, RESP: 3, clientSideCache });

// Both libraries repeat a connection that fails, also with a wrong password.
let connected = false;
client.on("error", (error) => {
  if (connected) return;
  console.log(JSON.stringify({ error: error.message }));
  process.exit();
});
await client.connect();
connected = true;

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...keys] = line.split(" ");
  const command = isIORedis ? name : name.toUpperCase();
  const reply = client[command](...(name === "mget" ? [keys] : keys));
  console.log(JSON.stringify(await reply.catch((error) => ({ error: error.message }))));
}
process.exit();
