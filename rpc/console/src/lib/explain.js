// Plain explanations of incidents and of answers.

import { seconds, span } from "./format.js";

// The reasons of docs/faults.md.
const faults = {
  timeout: "The origin sent no complete response in time.",
  connect: "No connection to the origin, or it broke.",
  status: "The origin answered with an unexpected status, or a query failed.",
  throttled: "The origin is overloaded, or too many reads wait for it.",
  tenant_reads: "The tenant has as many reads of the origin as it may.",
  tenant_rate: "The tenant sends more requests than it may.",
  open: "Recent reads of the origin failed, so the node pauses them.",
  oversized: "An event or a response of the origin is too large.",
  malformed: "An event or a response is not the expected JSON, or a query has two rows for a key.",
  redirect: "The origin redirects to another host or item.",
  mismatch: "The origin sent a document with another key.",
  no_list: "The origin has items of the tenant, but no list of the kind.",
  invalid_value: "A document lacks a field that the answer needs.",
  too_old: "The origin has an older version than an event announced.",
  version_regression: "The origin returned to an older version.",
  too_deep: "A node refused an event that is nested too deeply.",
  foreign_tenant: "A node refused an event that names another tenant than its channel.",
  unknown_topic: "A node refused an event because no kind has its topic.",
  no_key: "A node refused an event without a key.",
  bad_key: "A node refused an event with an invalid key.",
  wrong_type: "A node refused an event with a field of the wrong type.",
  sequence: "An event is missing from a sequence.",
  absent: "The origin does not know the tenant.",
};

/** fault explains a fault in one sentence. Only an administrator gets its text. */
export function fault(f) {
  if (f.reason === "malformed" && f.text?.includes("has several rows for the key"))
    return "A query has different rows for one key, so that item is unavailable.";
  return faults[f.reason] ?? `Fault: ${f.reason.replaceAll("_", " ")}.`;
}

/** originIsDown reports whether a fault is more than the problem of one tenant. */
export const originIsDown = (f) =>
  f.reason === "connect" || (!f.tenant && ["timeout", "open"].includes(f.reason));

// The limits of tenantry_refused_total that a single tenant reaches.
const tenantLimits = {
  tenant_rate: "requests per second",
  tenant_reads: "reads of the origin",
  slow_receivers: "data for slow receivers",
  unread_responses: "unread responses",
  watches: "watches",
};

/** withRedis names Redis in a text of /readyz, which calls it the bus. */
export const withRedis = (text) => text.replace(/\bbus(?= connection)|(?<=\bthis )bus\b/g, "Redis");

/** problem explains a text of /readyz. A tenant at its limit is no problem of the node. */
export function problem(text) {
  const limit = text.match(/^refusing work: limit of (.+) reached$/)?.[1];
  if (tenantLimits[limit])
    return { ofNode: false, text: `A tenant reached its limit of ${tenantLimits[limit]}.` };
  if (limit) text = `it refuses work at its limit of ${limit.replaceAll("_", " ")}`;
  text = withRedis(text);
  return { ofNode: true, text: `${text[0].toUpperCase()}${text.slice(1)}.` };
}

const doubts = {
  connection: "A connection to Redis failed.",
  reconnect: "Redis confirmed other channels than the node asked for.",
  pong: "Redis did not answer a ping in time.",
  beat: "A heartbeat did not come back through Redis in time.",
  overflow: "Events came faster than the node could take them.",
  role: "The Redis server is no longer the master.",
  link: "A link between two servers of the Redis Cluster broke.",
  topology: "The servers, masters, or slots of Redis changed.",
  kinds: "The configured kinds changed.",
  refused: "An event was refused.",
  sequence: "An event is missing from a sequence.",
};

// Every owner gets an event. A bad one is a fault and a doubt on each of them, but one incident.
const refusals = [
  "oversized",
  "malformed",
  "too_deep",
  "foreign_tenant",
  "unknown_topic",
  "no_key",
  "bad_key",
  "wrong_type",
];
const doubtOf = (f) => (!f.kind && refusals.includes(f.reason) ? "refused" : f.reason);
const ofEvent = (cause) => cause === "refused" || cause === "sequence";

/** incidents returns doubts and faults, the latest first. Several nodes often have the same one. */
export function incidents({ faults, doubts: signs = [], interval = 0, at = Date.now() }) {
  const all = new Map();
  const add = (title, x, open, count, detail) => {
    const key = [title, x.tenant, x.kind, open].join("\n");
    const i = all.get(key) ?? {
      title,
      tenant: x.tenant,
      kind: x.kind,
      detail,
      open,
      nodes: [],
      reason: x.reason,
      counts: new Map(), // by node
      age: Infinity,
    };
    if (!i.nodes.includes(x.node)) i.nodes.push(x.node);
    i.counts.set(x.node, (i.counts.get(x.node) ?? 0) + count);
    const counts = [...i.counts.values()];
    i.count = ofEvent(x.cause ?? doubtOf(x)) ? Math.max(...counts) : counts.reduce((a, b) => a + b);
    i.age = Math.min(i.age, seconds(x.age) + (Date.now() - at) / 1000);
    all.set(key, i);
  };
  for (const f of faults) add(fault(f), f, !f.over, f.failures ?? 1, f.text);
  // A node notes a doubt with its next sample.
  const explains = (f, d) =>
    f.node === d.node && doubtOf(f) === d.cause && seconds(f.age) <= seconds(d.age) + 2 * interval;
  for (const d of signs.filter((d) => !faults.some((f) => explains(f, d))))
    add(
      doubts[d.cause] ?? `Doubt: ${d.cause}.`,
      d,
      false,
      d.count ?? 1,
      "Events may be lost, so the nodes verify the data that depends on them.",
    );
  return [...all.values()].sort((a, b) => b.open - a.open || a.age - b.age).slice(0, 12);
}

/** why says where an answer comes from, and why it has its freshness. */
export function why(f) {
  const ago = span(seconds(f.age));
  const version = f.version ? ` with version ${f.version}` : "";
  const source = {
    MEMORY: `From memory. The origin verified it ${ago} ago${version}`,
    EVENT: `From memory. An event${version} set it ${ago} ago`,
    PEER: `From the memory of another node, verified ${ago} ago${version}`,
    ORIGIN:
      f.state === "STALE"
        ? `From memory, because the origin did not confirm it. Verified ${ago} ago${version}`
        : `Read from the origin for this answer${version}`,
  }[f.source];
  const state = {
    FRESH: "",
    PROVISIONAL: " The origin has not confirmed it yet.",
    STALE: " It may be out of date.",
  }[f.state];
  return `${source}, on ${f.node}.${state}`;
}
