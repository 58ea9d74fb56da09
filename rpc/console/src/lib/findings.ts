// What is wrong in the cluster, the worst first. The patterns match texts of /readyz.

import { type Load, overload } from "../figures/load.ts";
import { causes, failedQuery, noConnection, noProof } from "./database.ts";
import { originIsDown, problem, withRedis } from "./explain.js";
import { list, plural } from "./format.js";

/** Member is a part of the message Member. */
export interface Member {
  name: string;
  state: string;
  reasons?: string[];
  degraded?: string[];
  load?: Load;
}

export interface Facts {
  /** The members that answer. */
  members: Member[];
  /** The names of the members that should answer, and do not. */
  silent: string[];
  /** The names of the members that have lost Redis. */
  withoutRedis: string[];
  /** The faults that are not over. */
  faults: { node: string; reason: string; tenant?: string }[];
  troubled: { name: string; faults: number; doubtful: boolean }[];
}

/** Finding is one sentence: a subject that is a link, and a predicate without a period. */
export interface Finding {
  topic: Topic;
  subject: { text: string; href: string; title?: string };
  predicate: string;
  /** More about the cause, such as the error of the first node. */
  detail?: string;
}

// The order is that of the harm to users. A node that is cut off comes first, because that explains
// all else that it sees. Other nodes replace a silent one, but nothing replaces the origin.
const severity = [
  "cut off",
  "database",
  "origin",
  "query",
  "overload",
  "Redis everywhere",
  "silent",
  "seed",
  "not ready",
  "Redis",
  "proof",
  "all tenants",
  "degraded",
  "peer",
  "tenants",
  "moving",
  "setting",
] as const;
type Topic = (typeof severity)[number];

/** Report is what a text says about a node. The verb is in the singular. */
interface Report {
  topic: Topic;
  predicate: string;
  detail?: string;
}

const silentReport: Report = { topic: "silent", predicate: "does not answer" };
const redisReport: Report = { topic: "Redis", predicate: "has no connection to Redis" };
const lostRedis = /^bus connection \d+ is not live/;
const lostPeer = /^peer (\S+) is unreachable/;
const lostOrigin = "the origin does not answer";

// Each start has these reasons for a while.
const starting = [
  /^waiting for members/,
  /^connecting to the database/,
  /^the queries have not run yet/,
  /^this node has not tested/,
  /^the keys of/,
  lostRedis,
];

const known: [RegExp, Topic, string][] = [
  [/^this node is cut off/, "cut off", "is cut off"],
  [new RegExp(`^${noConnection}`), "database", "cannot connect to the database"],
  [/^this node has reached no seed/, "seed", "has reached no seed"],
  [new RegExp(`^${noProof}`), "proof", `has ${noProof}, so reads go to the origin`],
  [/^bus connection \d+:/, "degraded", "has trouble with a connection to Redis"],
  [/^the gossip's TCP port/, "degraded", "has trouble with the gossip's TCP port"],
  [lostPeer, "peer", "cannot reach every other node"],
  [lostRedis, redisReport.topic, redisReport.predicate],
];

/** isNoTrouble reports whether a text is about a deliberate setting, or a tenant at its limit. */
const isNoTrouble = (text: string): boolean =>
  text.includes("gateway.report_only is on") || !problem(text).ofNode;

/** ailment returns a word for a ready member that reports trouble. */
export function ailment(m: Member): string | undefined {
  if (m.state !== "ready") return undefined;
  if (m.reasons?.length) return "not ready";
  return m.degraded?.every(isNoTrouble) === false ? "degraded" : undefined;
}

/** read turns a text into a report. An unknown text gives its first clause to the sentence. */
function read(text: string, topic: "not ready" | "degraded"): Report {
  const detail = withRedis(text);
  const match = known.find(([pattern]) => pattern.test(text));
  if (match) {
    const [pattern, topic, predicate] = match;
    const saysMore = text.replace(pattern, "") !== "";
    return { topic, predicate, detail: saysMore ? detail : undefined };
  }
  const kind = failedQuery.exec(text)?.[1];
  if (kind) return { topic: "query", predicate: `cannot run the query of ${kind}`, detail };
  if (isNoTrouble(text)) return { topic: "setting", predicate: `reports: ${detail}` };
  const [clause = "", ...rest] = detail.split(/(?<=[:;.]) /);
  const predicate = `is ${topic}: ${clause.replace(/[:;.]$/, "")}`;
  return { topic, predicate, detail: rest.join(" ") };
}

/** isExpected reports whether a reason is a part of each start or shutdown. */
function isExpected(m: Member, reason: string): boolean {
  if (reason === "draining" || reason === "not in the ring yet") return true;
  return m.state === "joining" && starting.some((pattern) => pattern.test(reason));
}

/** isSaid reports whether a finding that is about more than one member covers a text. */
function isSaid(text: string, { members }: Facts): boolean {
  const peer = lostPeer.exec(text)?.[1];
  if (peer) return !members.some((m) => m.name === peer);
  return text.startsWith(lostOrigin) || text.startsWith("the origin is overloaded");
}

function reportsOf(m: Member, facts: Facts): Report[] {
  const reasons = m.reasons ?? [];
  const isNew = (text: string) => !isSaid(text, facts);
  const unexpected = reasons.filter((text) => !isExpected(m, text));
  const reports = [
    ...unexpected.filter(isNew).map((text) => read(text, "not ready")),
    ...causes(m.degraded)
      .filter(isNew)
      .map((text) => read(text, "degraded")),
  ];
  if (facts.withoutRedis.includes(m.name)) reports.push(redisReport);
  if (m.state === "joining") {
    const awaited = reasons.find((text) => starting.some((pattern) => pattern.test(text)));
    const detail = awaited && withRedis(awaited);
    reports.push({ topic: "moving", predicate: "is joining", detail });
  }
  if (m.state === "draining") reports.push({ topic: "moving", predicate: "is draining" });
  return reports;
}

const verbs: Record<string, string> = { is: "are", has: "have", does: "do", reports: "report" };

/** about returns a finding about one or several nodes or tenants. */
function about(names: string[], word: "node" | "tenant", report: Report): Finding {
  const [name = ""] = names;
  if (names.length === 1) {
    // The key of a row often names a tenant, and a bare number would read as a count.
    const text = word === "tenant" && /^\d+$/.test(name) ? `Tenant ${name}` : name;
    return { ...report, subject: { text, href: `#/${word}s/${encodeURIComponent(name)}` } };
  }
  const href = word === "node" ? "#members" : "#/tenants?order=trouble";
  return {
    ...report,
    subject: { text: plural(names.length, word), href, title: list(names, 5) },
    predicate: report.predicate.replace(/^\w+/, (verb) => verbs[verb] ?? verb),
  };
}

/** ofNodes says once what several nodes have in common. */
function ofNodes(facts: Facts): Finding[] {
  const groups = new Map<string, { report: Report; names: Set<string> }>();
  const add = (name: string, report: Report) => {
    const group = groups.get(report.predicate) ?? { report, names: new Set() };
    group.names.add(name);
    groups.set(report.predicate, group);
  };
  const texts = facts.members.flatMap((m) => m.degraded ?? []);
  const detail = texts.find((text) => facts.silent.includes(lostPeer.exec(text)?.[1] ?? ""));
  for (const name of facts.silent) add(name, { ...silentReport, detail });
  for (const m of facts.members) for (const report of reportsOf(m, facts)) add(m.name, report);
  return [...groups.values()].map(({ report, names }) => {
    const isEverywhere = report.topic === "Redis" && names.size === facts.members.length;
    const topic = isEverywhere ? "Redis everywhere" : report.topic;
    return about([...names], "node", { ...report, topic });
  });
}

function ofOrigin({ members, faults }: Facts): Finding[] {
  const all: Finding[] = [];
  const says = (m: Member, start: string) =>
    [...(m.reasons ?? []), ...(m.degraded ?? [])].some((text) => text.startsWith(start));
  const subject = { text: "The origin", href: "#incidents" };
  const witnesses = new Set([
    ...members.filter((m) => says(m, lostOrigin)).map((m) => m.name),
    ...faults.filter(originIsDown).map((f) => f.node),
  ]);
  const isDatabaseDown = members.some((m) => says(m, noConnection)); // that is said already
  if (witnesses.size && !isDatabaseDown) {
    const detail = `seen by ${list([...witnesses].sort(), 5)}`;
    all.push({ topic: "origin", subject, predicate: "does not answer", detail });
  }
  const load = overload(members);
  if (load) all.push({ topic: "overload", subject: { ...subject, href: "#members" }, ...load });
  if (!all.length && faults.some((f) => !f.tenant && !originIsDown(f))) {
    const fault = { ...subject, text: "A fault" };
    all.push({ topic: "all tenants", subject: fault, predicate: "affects all tenants" });
  }
  return all;
}

function ofTenants({ faults, troubled }: Facts): Finding[] {
  const failing = new Set([
    ...faults.flatMap((f) => f.tenant || []),
    ...troubled.filter((t) => t.faults).map((t) => t.name),
  ]);
  const doubtful = troubled.filter((t) => t.doubtful && !failing.has(t.name)).map((t) => t.name);
  const say = (names: string[], predicate: string) =>
    names.length ? [about(names, "tenant", { topic: "tenants", predicate })] : [];
  const hasFaults = failing.size === 1 ? "has a fault" : "has faults";
  return [...say([...failing], hasFaults), ...say(doubtful, "is in doubt")];
}

/** findings returns all that an operator should know, the worst first. */
export function findings(facts: Facts): Finding[] {
  const all = [...ofNodes(facts), ...ofOrigin(facts), ...ofTenants(facts)];
  return all.sort((a, b) => severity.indexOf(a.topic) - severity.indexOf(b.topic));
}

/** toneOf returns the color of a finding. */
export function toneOf({ topic }: Finding): "good" | "busy" | "bad" {
  if (topic === "setting") return "good";
  return topic === "moving" ? "busy" : "bad";
}
