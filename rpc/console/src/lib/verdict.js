// The top of the overview. It names what is wrong and links to it.

import { isSilent, lacksBus } from "./cluster.svelte.js";
import { findings, toneOf } from "./findings.ts";
import { percent, plural, seconds } from "./format.js";

/**
 * verdict returns the tone ("good", "busy", or "bad"), the worst finding if something is wrong, the
 * other findings, and a summary of the nodes and their answers.
 */
export function verdict({ members, troubled, history, node, isReplica }, lost) {
  if (lost)
    return {
      tone: "bad",
      worst: {
        subject: { text: node, href: `#/nodes/${encodeURIComponent(node)}` },
        predicate: "does not answer",
      },
      rest: [],
      summary: "These are the last figures.",
    };
  // Ten minutes after a death, other nodes own the tenants, and somebody knows.
  const present = members.filter(
    (m) => m.state !== "left" && !(m.state === "dead" && seconds(m.inState) > 600),
  );
  const answering = present.filter((m) => !isSilent(m));
  const all = findings({
    members: answering,
    silent: present.filter(isSilent).map((m) => m.name),
    withoutRedis: answering.filter((m) => lacksBus(m) && m.state !== "joining").map((m) => m.name),
    faults: (history?.faults ?? []).filter((f) => !f.over),
    troubled: troubled ?? [],
  }).filter((f) => !(isReplica && f.topic === "moving"));
  const worst = all.find((f) => toneOf(f) !== "good");

  const live = answering.filter((m) => m.state === "ready" && !m.reasons?.length).length;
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
  const calm = live === present.length ? "good" : "busy";
  return {
    tone: worst ? toneOf(worst) : calm,
    worst,
    rest: all.filter((f) => f !== worst),
    summary: nodes + freshness,
  };
}
