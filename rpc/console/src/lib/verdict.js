// The sentence on top of the overview. It names what is wrong and links to it.

import { overload } from "../figures/load.ts";
import { isSilent, lacksBus } from "./cluster.svelte.js";
import { originIsDown } from "./explain.js";
import { list, percent, plural, seconds } from "./format.js";

const tenantLink = (name) => `#/tenants/${name}`;
const nodeLink = (name) => `#/nodes/${encodeURIComponent(name)}`;

/** named returns a text with a link for one name, or for several. */
function named(names, link, all, word) {
  // The key of a row often names a tenant, and a bare number would read as a count.
  const prefix = word === "tenant" && /^\d+$/.test(names[0]) ? "Tenant " : "";
  if (names.length === 1) return { text: prefix + names[0], href: link(names[0]) };
  return { text: plural(names.length, word), href: all, title: list(names, 5) };
}

/** verdict returns the tone ("good", "busy", or "bad") and the parts of the sentence. */
export function verdict({ members, troubled, history, node, database, isReplica }, lost) {
  if (lost)
    return {
      tone: "bad",
      parts: [
        { text: node, href: nodeLink(node) },
        { text: " does not answer. These are the last figures." },
      ],
    };
  const problems = [];
  const say = (names, link, all, word, one, many) => {
    if (names.length)
      problems.push([
        named(names, link, all, word),
        { text: ` ${names.length === 1 ? one : many}. ` },
      ]);
  };
  // Ten minutes after a death, other nodes own the tenants, and somebody knows.
  const present = members.filter(
    (m) => m.state !== "left" && !(m.state === "dead" && seconds(m.inState) > 600),
  );
  const silent = present.filter(isSilent).map((m) => m.name);
  const names = (test) =>
    present.filter((m) => !silent.includes(m.name) && test(m)).map((m) => m.name);
  say(silent, nodeLink, "#members", "node", "does not answer", "do not answer");
  if (database) say([database.node], nodeLink, "#members", "node", database.text);
  say(
    names((m) => lacksBus(m) && m.state !== "joining"),
    nodeLink,
    "#members",
    "node",
    "has lost the bus",
    "have lost the bus",
  );

  const open = (history?.faults ?? []).filter(
    (f) => !f.over && !(database?.down && originIsDown(f)), // that is said already
  );
  if (open.some(originIsDown))
    problems.push([{ text: "The origin", href: "#incidents" }, { text: " does not respond. " }]);
  else if (overload(present))
    problems.push([{ text: "The origin", href: "#members" }, { text: overload(present) }]);
  else if (open.some((f) => !f.tenant))
    problems.push([{ text: "A fault", href: "#incidents" }, { text: " affects all tenants. " }]);
  const failing = new Set(open.map((f) => f.tenant).filter(Boolean));
  for (const t of troubled ?? []) if (t.faults) failing.add(t.name);
  say([...failing], tenantLink, "#/tenants?order=trouble", "tenant", "has a fault", "have faults");
  const doubtful = (troubled ?? [])
    .filter((t) => t.doubtful && !failing.has(t.name))
    .map((t) => t.name);
  say(doubtful, tenantLink, "#/tenants?order=trouble", "tenant", "is in doubt", "are in doubt");
  const tone = problems.length ? "bad" : "good";

  const moving = [];
  const joining = names((m) => m.state === "joining");
  const draining = names((m) => m.state === "draining");
  if (joining.length && !isReplica)
    moving.push([
      named(joining, nodeLink, "#members", "node"),
      { text: joining.length === 1 ? " is joining. " : " are joining. " },
    ]);
  if (draining.length && !isReplica)
    moving.push([
      named(draining, nodeLink, "#members", "node"),
      { text: draining.length === 1 ? " hands over its tenants. " : " hand over their tenants. " },
    ]);

  const live = names((m) => m.state === "ready").length;
  const ofReplica = live ? "This replica is ready. " : "This replica is not ready. ";
  const ofCluster =
    live === present.length
      ? present.length === 1
        ? "One node, ready. "
        : `${plural(live, "node")}, all ready. `
      : `${live} of ${plural(present.length, "node")} ${live === 1 ? "is" : "are"} ready. `;
  const nodes = isReplica ? ofReplica : ofCluster;
  const minutes = history ? Math.round(history.period / 60) : 0;
  const time = minutes >= 59 ? "hour" : plural(Math.max(minutes, 1), "minute").replace(/^1\s/, "");
  const answers = history && history.fresh + history.provisional + history.stale;
  const freshness = !history
    ? ""
    : answers
      ? `${percent(history.fresh, answers)} of answers were fresh in the last ${time}.`
      : `No requests in the last ${time}.`;
  return {
    tone: tone === "good" && joining.length + draining.length ? "busy" : tone,
    parts: [...problems.slice(0, 3), ...moving].flat().concat({ text: nodes + freshness }),
  };
}
