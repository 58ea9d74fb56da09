// Measures what open pages cost their node. "make console PART=cost" runs it. It needs Linux.

import { readdirSync, readFileSync } from "node:fs";
import { setTimeout as wait } from "node:timers/promises";
import { Cluster, launch, until } from "./cluster.mjs";

const seconds = Number(process.argv[2] ?? 30); // of each measurement
const views = ["#/", "#/tenants", "#/tenants/123", "#/nodes/a"];
const pages = 20;
// The memory is that of all pages. The CPU time is that of one page of each view, a load that is
// sized for two slow, shared cores.
const goal = { percent: 1, mib: 4 };

/** inUse returns the MiB of heap and stacks that a node needs after it has collected garbage. */
async function inUse(url) {
  const get = async (path) => (await fetch(url + path)).text();
  for (let i = 0; i < 2; i++) await get("debug/pprof/heap?gc=1&debug=1"); // twice for the pools
  const profile = await get("debug/pprof/heap?gc=1&debug=1");
  const bytes = (name) => Number(profile.match(new RegExp(`# ${name} = (\\d+)`))[1]);
  return (bytes("HeapAlloc") + bytes("Stack")) / 2 ** 20;
}

/** measure returns the share of a core, the resident memory, and the memory in use. */
async function measure({ process: { pid }, url }) {
  const read = (file) => readFileSync(`/proc/${pid}/${file}`, "utf8");
  const nanoseconds = () =>
    readdirSync(`/proc/${pid}/task`)
      .map((thread) => parseInt(read(`task/${thread}/schedstat`)))
      .reduce((a, b) => a + b);
  const before = nanoseconds();
  await wait(seconds * 1000);
  return {
    percent: (nanoseconds() - before) / seconds / 1e7,
    resident: read("status").match(/RssAnon:\s+(\d+)/)[1] / 1024,
    mib: await inUse(url),
  };
}

const cluster = new Cluster();
await cluster.services();
for (const name of ["a", "b", "c"]) await cluster.node(name, { TENANTRY_TELEMETRY_PPROF: "true" });
for (const name of ["a", "b", "c"]) await cluster.ready(name);
// The heap of a new node grows to its working size with any requests.
for (let i = 0; i < 2000; i++)
  await (await cluster.read("a", `tenant-${String(1 + (i % 20)).padStart(4, "0")}`)).text();
const node = cluster.nodes.a;
const closed = await measure(node);

const browser = await launch();
const opened = [];
const paints = [];
for (let i = 0; i < pages; i++) {
  const page = await browser.newPage();
  opened.push(page);
  await page.goto(node.url + views[i % views.length]);
  await page.locator(".self a").waitFor();
  const paint = () => performance.getEntriesByName("first-contentful-paint")[0]?.startTime;
  paints.push(await until("the first paint", () => page.evaluate(paint)));
}
const open = await measure(node);
for (const page of opened.slice(views.length)) await page.close();
const few = await measure(node);
await browser.close();
await cluster.stop();

const more = { percent: few.percent - closed.percent, mib: open.mib - closed.mib };
const print = (name, { percent, mib }) =>
  console.log(`${name.padEnd(9)}${percent.toFixed(2)} % of a core, ${mib.toFixed(1)} MiB in use`);
print("closed", closed);
print(`${views.length} pages`, few);
print(`${pages} pages`, open);
console.log(`${views.length} pages add ${more.percent.toFixed(2)} % (at most ${goal.percent})`);
console.log(`${pages} pages add ${more.mib.toFixed(1)} MiB (at most ${goal.mib})`);
console.log(`resident, with garbage: ${(open.resident - closed.resident).toFixed(1)} MiB more`);
console.log(`first paint, median: ${paints.sort((a, b) => a - b)[pages / 2].toFixed(0)} ms`);
if (more.percent > goal.percent || more.mib > goal.mib) process.exitCode = 1;
