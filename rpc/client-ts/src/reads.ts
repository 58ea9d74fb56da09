// Reads through sessions, and decisions from such reads.

import { performance } from "node:perf_hooks";
import type { Call } from "./calls.js";
import type { TenantCopies } from "./copies.js";
import type { Entry } from "./entry.js";
import { isNodeFault, TenantryError, unavailable } from "./errors.js";
import { noteOverload } from "./failover.js";
import type { BatchGetItem } from "./gen/tenantry/v1/cache_pb.js";
import { type Outcome, Read } from "./outbox.js";
import type { Pauses } from "./pauses.js";
import { Trip } from "./retry.js";
import type { Router } from "./router.js";
import {
  decideAll,
  dependentsOf,
  inputsOf,
  type Known,
  type Name,
  type Question,
  skipsBalance,
  type Terms,
} from "./rules.js";
import type { Session } from "./session.js";
import type { Decision, Freshness } from "./types.js";
import { toItem } from "./wire.js";

const MAX_ATTEMPTS = 3;
const WAIT_STEPS = 8;

/**
 * "input" is "near" for a decision, so it may bring all inputs of the tenant. "bounded" keeps its
 * result like "near", but takes no copy and no result of another read.
 */
export type Mode = "plain" | "near" | "input" | "bounded";

/** Reads an entry. It returns undefined if no session answers, or not the `only` one. */
export async function readInSession(
  { router, call, tenant, tried }: Trip,
  item: BatchGetItem,
  mode: Mode,
  only?: Session,
): Promise<Outcome> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    const routed = router.route(call, tenant);
    const session = routed instanceof Promise ? await routed : routed;
    if (!session || (only && session !== only)) break;
    if (attempt > 0 && !session.endpoint.overload.admitRetry()) break;
    call.waitsFor = session.endpoint.url;
    const copies = mode === "plain" ? undefined : router.copiesAt(session, tenant);
    const read = new Read(call, tenant, item, copies, mode === "input");
    const outcome = await (copies && mode !== "bounded"
      ? share(router, copies, read)
      : send(router, session, read));
    if (outcome instanceof TenantryError && isNodeFault(outcome)) {
      noteOverload(session.endpoint, call, outcome);
      call.lost = outcome;
      break;
    }
    if (outcome) {
      tried.push(session.endpoint);
      return outcome;
    }
    call.check(); // it has left the session unsent
    call.lost = unavailable("unreachable", `${call.waitsFor} ended the session without an answer`);
    router.shared.stats.failovers++;
  }
  return undefined;
}

function send(router: Router, session: Session, read: Read): Promise<Outcome> {
  router.shared.stats.sessionReads++;
  session.send(read);
  return read.outcome;
}

/**
 * Joins an open read of the same entry, or sends this one. A read that was sent before the call
 * began may be too old for it. Then only its copy counts, because drops and the lease protect that.
 */
async function share(router: Router, copies: TenantCopies, read: Read): Promise<Outcome> {
  const { call, item } = read;
  const name = `${item.kind}/${item.key}`;
  for (let open = copies.reads.get(name); open; open = copies.reads.get(name)) {
    if (open.call.deadline < call.began) break;
    const outcome = await open.outcome;
    if (!outcome || outcome instanceof TenantryError) return outcome;
    const entry = open.sent >= call.began ? outcome : copies.read(item.kind, item.key);
    const { source } = outcome.freshness;
    if (entry) return { json: entry.json, freshness: { ...entry.freshness, source } };
  }
  copies.reads.set(name, read);
  const outcome = await send(router, copies.session, read);
  if (copies.reads.get(name) === read) copies.reads.delete(name);
  return outcome;
}

/**
 * Reads the missing inputs side by side, and decides for each operation. It returns undefined if a
 * node must. All inputs come from one session, because nodes may define their kinds differently.
 *
 * The inputs are the copies of one moment, which the node keeps consistent. Only a balance may come
 * from a read instead, because a busy wallet changes during each read.
 */
export async function decideFromReads(
  router: Router,
  call: Call,
  q: Question,
  operations: string[],
): Promise<{ decisions: Decision[]; terms: Terms } | undefined> {
  const session = await router.route(call, q.tenant);
  const terms = session?.terms;
  if (!session || !terms) return undefined;
  router.copiesAt(session, q.tenant); // a tenant that moves needs all its inputs again
  const copyOf = (kind: string, key: string, now: number) => {
    const copies = router.tenants.get(q.tenant);
    if (copies?.session !== session || !session.lease.holds(now)) return undefined;
    return copies.input(kind, key, now);
  };
  const known = { terms, get: (kind: string, key: string) => copyOf(kind, key, performance.now()) };
  const { pauses } = router.shared.budget;
  if (lacksPausedInput(pauses, q, operations, known)) return undefined;

  const freshness: Freshness = { state: "fresh", source: "memory", ageMs: 0, node: session.node };
  const trip = new Trip(router, call, q.tenant);
  const balances = new Map<string, Entry>();
  const fetched: Name[] = [];
  const load = async (name: Name) => {
    const [kind, key] = name;
    const copy = known.get(kind, key);
    if (copy) return copy;
    const isBalance = kind === "credit-balance";
    if (isBalance && skipsBalance(q, known)) return undefined;
    const entry = await readInSession(trip, toItem(kind, key), "input", session);
    if (entry && !isBalance) fetched.push(name);
    if (entry instanceof TenantryError || entry?.freshness.state !== "fresh") return undefined;
    if (entry.freshness.source === "origin") freshness.source = "origin";
    if (isBalance) balances.set(key, entry);
    return known.get(kind, key);
  };
  const loadWithDependents = async (name: Name) => {
    const copy = await load(name);
    if (name[0] === "user-status") await Promise.all(dependentsOf(q, terms, copy).map(load));
  };
  const loadAll = async () => {
    if (q.type === "afford" && q.hidesBalance) {
      // Only the cost shows whether the balance is worth a wait.
      const cost = await load(["credit-config", q.operation]);
      if (!cost || skipsBalance(q, { terms, get: () => cost })) return;
    }
    await Promise.all(inputsOf(q, operations, terms).map(loadWithDependents));
  };
  // If the origin hangs, the node needs the rest of the time for its own answer.
  await atMost(call.timeoutMs / 3, loadAll());

  // Nothing waits from here on, so no event comes between two inputs.
  const now = performance.now();
  const get = (kind: string, key: string) => {
    const copy = copyOf(kind, key, now);
    const balance = kind === "credit-balance" ? balances.get(key) : undefined;
    const ageMs = copy ? Math.ceil(now - copy.verified) : balance?.freshness.ageMs;
    freshness.ageMs = Math.max(freshness.ageMs, ageMs ?? 0);
    return copy ?? balance;
  };
  const latest = session.terms;
  if (!latest) return undefined;
  const decisions = decideAll(q, operations, { terms: latest, final: true, freshness, get });
  if (decisions) return { decisions, terms: latest };
  for (const [kind, key] of fetched) {
    if (!copyOf(kind, key, now)) pauses.add(q.tenant, kind, now);
  }
  return undefined;
}

/** Reports whether a decision lacks an input whose read would probably leave no copy. */
function lacksPausedInput(pauses: Pauses, q: Question, operations: string[], known: Known) {
  const now = performance.now();
  if (!pauses.hasAny(now)) return false;
  const dependents = dependentsOf(q, known.terms, known.get("user-status", q.user));
  return [...inputsOf(q, operations, known.terms), ...dependents].some(
    ([kind, key]) => pauses.has(q.tenant, kind, now) && !known.get(kind, key),
  );
}

/**
 * Waits in steps, so that a blocked event loop costs only one. Otherwise each decision of a burst
 * would become a unary call, which takes far more CPU than its reads.
 */
function atMost(ms: number, work: Promise<void>): Promise<unknown> {
  let timer: NodeJS.Timeout;
  let steps = WAIT_STEPS;
  return new Promise((resolve, reject) => {
    timer = setInterval(() => --steps > 0 || resolve(undefined), ms / WAIT_STEPS).unref();
    work.then(resolve, reject);
  }).finally(() => clearInterval(timer));
}
