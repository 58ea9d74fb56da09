import { setTimeout } from "node:timers/promises";
import { createClient } from "@tenantry/client";
import express from "express";
import { actionRoutes } from "./actions.js";
import { connectBus } from "./bus.js";
import { connect } from "./database.js";
import { originRoutes } from "./origin.js";
import { publish } from "./outbox.js";

const {
  PORT = "9000",
  REDIS_URL = "redis://127.0.0.1:6379",
  TENANTRY_SERVER = "http://127.0.0.1:7070",
} = process.env;

const client = createClient({ nodes: [TENANTRY_SERVER] });
const pool = connect(5);
const outboxPool = connect(2); // a slow Redis must not take the connections of reads
const send = connectBus(REDIS_URL);

express()
  .use(originRoutes(pool))
  .use(actionRoutes(pool, client, () => publish(outboxPool, send)))
  .listen(Number(PORT), "127.0.0.1");

// Events remain after a crash, or while Redis is down.
for (;;) {
  await setTimeout(250);
  await publish(outboxPool, send);
}
