// The state of the cluster that all views share.

import { covered } from "../figures/samples.ts";
import { call, stream } from "./api.js";
import { databaseTrouble } from "./database.ts";
import { seconds } from "./format.js";
import { follow, poll } from "./poll.js";

/** tick is the time in ms between two lists of members. Other intervals are multiples. */
export const tick = 1250;
const settleTime = 1000; // ms for which the overview waits for slow members
const moveTime = 6000; // ms for which the ring shows what moved

class Cluster {
  /** The members, or null before the first answer. */
  members = $state.raw(null);
  /** Name of the node that serves this page. */
  node = $state("");
  /** Its GetNodeResponse, or null before the first answer. */
  self = $state.raw(null);
  ring = $state.raw(null);
  /** Partitions that got a new primary with the last change of the ring: {from, to, count}. */
  moves = $state.raw([]);
  history = $state.raw(null);
  /** Summaries of the tenants in trouble. Null: the token may not list tenants. */
  troubled = $state.raw([]);
  /** This node's trouble with the database. All nodes share that, so no other is asked. */
  database = $state.raw();
  /** The last error of a call that is not about the token or this node. */
  error = $state.raw(null);
  /** The first answers are there, or take too long. The overview then appears at once. */
  settled = $state(false);

  #moveTimer;
  #parts = [];

  /** start asks for the data of a view: "overview", "nodes", or "tenants". */
  start(view) {
    this.troubled ??= [];
    // In large clusters each list asks many nodes, so it comes less often.
    const interval = () => tick * Math.ceil((this.members?.length || 1) / 100);
    this.#parts = [
      poll(
        () => this.#loadMembers(),
        () => (view === "tenants" && this.members ? 4 : 1) * interval(),
      ),
      follow(
        (signal) => stream("ClusterService/WatchRing", { knownEpoch: this.ring?.epoch }, signal),
        (message) => message.ring && this.#setRing(message.ring),
      ),
    ];
    this.#parts.push(poll(() => this.#loadSelf(), 4 * tick));
    if (view !== "overview") return;
    const settle = () => (this.settled = true);
    let pending = 2;
    const answered = () => --pending || settle();
    setTimeout(settle, settleTime);
    this.#parts.push(
      poll(() => this.#loadHistory().finally(answered), 8 * tick),
      poll(
        () => this.#loadTroubled().finally(answered),
        () => 6 * interval(),
      ),
    );
  }

  stop() {
    for (const stop of this.#parts) stop();
  }

  async #loadMembers() {
    try {
      const res = await call("ClusterService/ListMembers");
      this.node = res.node;
      this.members = (res.members ?? []).map((m) => ({
        ...m,
        state: m.state.replace("STATE_", "").toLowerCase(),
        tenants: Number(m.activeTenants ?? 0),
        loading: Number(m.loadingTenants ?? 0),
      }));
      this.error = null;
    } catch (error) {
      if (!["unauthenticated", "unreachable", "canceled"].includes(error.code)) this.error = error;
      throw error;
    }
  }

  async #loadSelf() {
    try {
      this.self = await call("ClusterService/GetNode");
      this.database = databaseTrouble(this.self);
    } catch (error) {
      if (error.code !== "unauthenticated") this.self ??= {}; // the views work without it
      throw error;
    }
  }

  async #loadHistory() {
    this.history = await loadHistory(this.history);
  }

  async #loadTroubled() {
    if (!this.troubled) return;
    try {
      const res = await call("ClusterService/ListTenants", {
        order: "ORDER_TROUBLE",
        pageSize: 50,
      });
      this.troubled = byTenant(res.tenants ?? []);
    } catch (error) {
      if (error.code === "permission_denied") this.troubled = null;
    }
  }

  #setRing(ring) {
    if (this.ring) {
      this.#loadMembers().catch(() => {}); // the next poll tries again
      this.moves = movesBetween(this.ring, ring);
      clearTimeout(this.#moveTimer);
      this.#moveTimer = setTimeout(() => (this.moves = []), moveTime);
    }
    this.ring = ring;
  }

  /** This node runs without Redis, and knows no other node. */
  get isReplica() {
    return this.self?.replica ?? false;
  }

  member(name) {
    return this.members?.find((m) => m.name === name);
  }
}

export const cluster = new Cluster();

/** primaries returns the name of each partition's primary owner. */
function primaries(ring) {
  const owners = [];
  for (let i = 0; i < (ring.owners ?? []).length; i += ring.replicas)
    owners.push(ring.members[ring.owners[i]].name);
  return owners;
}

/** shares returns the part of the partitions whose primary owner is each member, by name. */
export function shares(ring) {
  const counts = new Map((ring?.members ?? []).map((m) => [m.name, 0]));
  if (!ring) return counts;
  const owners = primaries(ring);
  for (const name of owners) counts.set(name, counts.get(name) + 1);
  for (const [name, count] of counts) counts.set(name, count / (owners.length || 1));
  return counts;
}

function movesBetween(before, after) {
  const old = primaries(before);
  const counts = new Map();
  primaries(after).forEach((to, i) => {
    if (old[i] && old[i] !== to) {
      const key = `${old[i]}\n${to}`;
      counts.set(key, (counts.get(key) ?? 0) + 1);
    }
  });
  return [...counts]
    .map(([key, count]) => {
      const [from, to] = key.split("\n");
      return { from, to, count };
    })
    .sort((a, b) => b.count - a.count);
}

/** byTenant joins the rows of a tenant, which has one for each node. */
export function byTenant(rows) {
  const tenants = new Map();
  for (const r of rows) {
    const t = tenants.get(r.tenant) ?? {
      name: r.tenant,
      owners: r.owners ?? [],
      nodes: [],
      entries: 0,
      bytes: 0,
      hits: 0,
      misses: 0,
      reads: 0,
      faults: 0,
      doubtful: false,
      loading: false,
      idle: Infinity,
    };
    t.nodes.push(r.node);
    t.entries = Math.max(t.entries, Number(r.entries ?? 0)); // each owner has the same ones
    t.bytes = Math.max(t.bytes, Number(r.bytes ?? 0));
    t.hits += Number(r.hits ?? 0);
    t.misses += Number(r.misses ?? 0);
    t.reads += r.readsPerSecond ?? 0;
    t.faults += r.faults ?? 0;
    t.doubtful ||= r.doubtful ?? false;
    t.loading ||= ["TENANT_STATE_SUBSCRIBING", "TENANT_STATE_LOADING"].includes(r.state);
    t.idle = Math.min(t.idle, seconds(r.idle));
    tenants.set(r.tenant, t);
  }
  return [...tenants.values()];
}

/** loadHistory continues a history, or loads the whole hour of a node or of all. */
export async function loadHistory(known, node) {
  const res = await call("ClusterService/GetHistory", { node, maxSamples: known ? 6 : 0 });
  const news = (res.lastSample ?? 0) - (known?.last ?? 0);
  const samples = res.samples ?? [];
  if (!known) return readHistory(res);
  if (known.node !== res.node || news < 0 || news > samples.length) return loadHistory(null, node);
  res.samples = known.samples
    .concat(samples.slice(samples.length - news))
    .slice(-3600 / known.interval);
  return readHistory(res);
}

/** readHistory prepares the samples for charts. Times are seconds since 1970. */
function readHistory(res) {
  const interval = seconds(res.interval) || 10;
  const samples = res.samples ?? [];
  const now = Date.now() / 1000;
  const sum = (field) => samples.reduce((total, s) => total + (s[field] ?? 0), 0);
  return {
    interval,
    samples,
    period: covered(samples.length, interval),
    bounds: res.latencyBounds ?? [],
    nodes: res.nodes ?? 1,
    times: samples.map((_, i) => now - (samples.length - i) * interval),
    faults: res.faults ?? [],
    doubts: res.doubts ?? [],
    missing: res.missingNodes ?? [],
    fresh: sum("fresh"),
    provisional: sum("provisional"),
    stale: sum("stale"),
    at: Date.now(),
    node: res.node,
    last: res.lastSample ?? 0,
  };
}

/** quantile estimates a quantile of a latency histogram in seconds, or null without requests. */
export function quantile(q, buckets, bounds) {
  const total = (buckets ?? []).reduce((a, b) => a + b, 0);
  if (!total) return null;
  let rank = q * total;
  for (let i = 0; i < buckets.length; i++) {
    if (rank <= buckets[i]) {
      const low = i ? bounds[i - 1] : 0;
      return low + ((bounds[i] ?? low) - low) * (rank / buckets[i]);
    }
    rank -= buckets[i];
  }
  return bounds.at(-1);
}

/** lacksBus reports whether a member needs a bus, and has none. */
export const lacksBus = (m) => !m.busLive && !cluster.self?.dev && !cluster.isReplica;

/** hasFigures reports whether a member has told its numbers of tenants. */
export const hasFigures = (m) => !m.unreachable && m.state !== "dead" && m.state !== "left";

/** isSilent reports whether a member that should answer does not. */
export const isSilent = (m) =>
  m.state === "dead" || m.state === "suspect" || (m.unreachable && m.state !== "left");
