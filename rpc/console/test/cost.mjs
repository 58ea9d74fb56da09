// Measures what 20 open pages cost their node. "make console-cost" runs it. It needs Linux.

import { readdirSync, readFileSync } from "node:fs";
import { setTimeout as wait } from "node:timers/promises";
import { Cluster, launch } from "./cluster.mjs";

const seconds = Number(process.argv[2] ?? 30); // of each measurement
const views = ["#/", "#/tenants", "#/tenants/123", "#/nodes/a"];
const pages = 20;
const goal = { percent: 1, mib: 4 };

/** measure returns the share of a core and the resident memory, without that of the binary. */
async function measure(pid) {
  const read = (file) => readFileSync(`/proc/${pid}/${file}`, "utf8");
  const nanoseconds = () =>
    readdirSync(`/proc/${pid}/task`)
      .map((thread) => parseInt(read(`task/${thread}/schedstat`)))
      .reduce((a, b) => a + b);
  const before = nanoseconds();
  await wait(seconds * 1000);
  return {
    percent: (nanoseconds() - before) / seconds / 1e7,
    mib: read("status").match(/RssAnon:\s+(\d+)/)[1] / 1024,
  };
}

const cluster = new Cluster();
await cluster.services();
for (const name of ["a", "b", "c"]) await cluster.node(name);
for (const name of ["a", "b", "c"]) await cluster.ready(name);
// The heap of a new node grows to its working size with any requests.
for (let i = 0; i < 2000; i++)
  await (await cluster.read("a", `tenant-${String(1 + (i % 20)).padStart(4, "0")}`)).text();
const node = cluster.nodes.a;
const closed = await measure(node.process.pid);

const browser = await launch();
for (let i = 0; i < pages; i++) {
  const page = await browser.newPage();
  await page.goto(node.url + views[i % views.length]);
  await page.locator(".self a").waitFor();
}
const open = await measure(node.process.pid);
await browser.close();
await cluster.stop();

const more = { percent: open.percent - closed.percent, mib: open.mib - closed.mib };
for (const [name, m] of Object.entries({ closed, open, more, goal }))
  console.log(`${name.padEnd(7)}${m.percent.toFixed(2)} % of a core, ${m.mib.toFixed(1)} MiB`);
if (more.percent > goal.percent || more.mib > goal.mib) process.exitCode = 1;
