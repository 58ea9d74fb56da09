// Runs the publisher of docs/events.md as it stands there.

import { readFileSync } from "node:fs";
import { testPublisher } from "./publishers.mjs";
import { inRepository } from "./servers.mjs";

const [, sample] = readFileSync(inRepository("docs/events.md"), "utf8").match(/```js\n(.*?)```/s);

testPublisher("the manual's publisher", async (host, port) => {
  process.env.REDIS_HOST = host;
  process.env.REDIS_PORT = port;
  delete process.env.REDIS_USERNAME;
  delete process.env.REDIS_PASSWORD;
  // A module in a URL has no node_modules. The fragment gives each test its own instance.
  const code = sample.replace("'redis'", JSON.stringify(import.meta.resolve("redis")));
  const { announce } = await import(`data:text/javascript,${encodeURIComponent(code)}#${port}`);
  return (version) => announce("acme", "users", { version, data: { userId: "ann" } });
});
