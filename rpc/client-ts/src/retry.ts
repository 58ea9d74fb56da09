// A node may be the only one that is cut off from the origin, or that lacks a tenant in an outage.
// So if it has no answer, or only a stale yes or value, a call asks other nodes. A denial and an
// absence always stand. A stale yes gives way to a denial, and to an error that reports a change.
// All libraries run the cases in rpc/internal/retry/testdata.

import { performance } from "node:perf_hooks";
import type { Call } from "./calls.js";
import { diagnose } from "./diagnosis.js";
import { type Endpoint, headersOf } from "./endpoint.js";
import type { Entry } from "./entry.js";
import { hasCode, isNodeFault, knowsChange, TenantryError } from "./errors.js";
import { ATTEMPT_MS, AVOID_MS, candidates, noteOverload, type Send, unary } from "./failover.js";
import type { BatchGetItem } from "./gen/tenantry/v1/cache_pb.js";
import { judgeIn } from "./question.js";
import { type Ask, readMany } from "./requests.js";
import type { Router } from "./router.js";
import type { Decision, Freshness } from "./types.js";

const MAX_RETRIES = 2;

/** What a call has gained from another node. */
interface Progress {
  isBetter: boolean;
  wantsMore: boolean;
}

/** The requests of one call to the nodes. */
export class Trip {
  readonly tried: Endpoint[] = [];
  /** Whether any of them was an HTTP request. */
  byHttp = false;

  constructor(
    readonly router: Router,
    readonly call: Call,
    readonly tenant: string,
  ) {}

  first<T>(send: Send<T>): Promise<T> {
    return unary(this.router, this.call, this.tenant, send, this.tried);
  }

  /** Sends a request to further nodes, within the budget. */
  async retry<T>(send: Send<T>, consider: (other: T | TenantryError) => Progress): Promise<void> {
    const { retries, stats } = this.router.shared;
    const began = performance.now();
    // The caller must still get the first outcome.
    const end = began + Math.min(ATTEMPT_MS, ((this.call.deadline - began) * 3) / 4);
    for (let n = 0; n < MAX_RETRIES && performance.now() < end; n++) {
      const endpoint = this.#next();
      if (!endpoint || !retries.allows() || !endpoint.overload.admitRetry()) return;
      const worse = this.tried.filter((tried) => tried !== endpoint);
      stats.failovers++;
      const { isBetter, wantsMore } = consider(await this.#attempt(endpoint, send, end));
      if (!isBetter) retries.waste();
      if (wantsMore) continue;
      for (const tried of worse) tried.avoidUntil = performance.now() + AVOID_MS;
      return;
    }
  }

  #next(): Endpoint | undefined {
    const all = candidates(this.router);
    // The node of the session is cut off, but a load balancer may have a healthy one.
    const isCutOff = this.router.sessions.some((session) => session.unproven);
    if (all.length === 1 && !this.byHttp && isCutOff) return all[0];
    const untried = all.filter((endpoint) => !this.tried.includes(endpoint));
    return untried.find((endpoint) => this.router.sessionAt(endpoint)) ?? untried[0];
  }

  async #attempt<T>(endpoint: Endpoint, send: Send<T>, end: number): Promise<T | TenantryError> {
    const { router, call } = this;
    const abort = call.attempt();
    const timer = setTimeout(() => abort.abort(), end - performance.now());
    this.tried.push(endpoint);
    router.shared.stats.unaryCalls++;
    try {
      const headers = headersOf(router.token, call.traceparent);
      return await send(endpoint, { headers, signal: abort.signal });
    } catch (cause) {
      const failure = diagnose(endpoint.url, cause);
      noteOverload(endpoint, call, failure);
      return failure;
    } finally {
      clearTimeout(timer);
    }
  }
}

const RANKS = { fresh: 0, provisional: 1, stale: 2 };

/** Reports whether an answer with some freshness takes the place of an error or a stale answer. */
function replaces({ state }: Freshness, held: unknown, needsFresh: boolean): boolean {
  if (held instanceof TenantryError) {
    return state === "fresh" || (!needsFresh && knowsChange.get(held) === false);
  }
  return RANKS[state] < (needsFresh ? RANKS.provisional : RANKS.stale);
}

/** Reports whether the node of an error knows of a change, or does not tell what it knows. */
function mayKnowChange(outcome: unknown): boolean {
  if (!(outcome instanceof TenantryError) || outcome.code !== "unavailable") return false;
  return !isNodeFault(outcome) && knowsChange.get(outcome) !== false;
}

type Decided = Decision[] | TenantryError;

function isWeak(held: Decided): boolean {
  if (held instanceof TenantryError) return hasCode(held, "unavailable") && !isNodeFault(held);
  return held.some((decision) => decision.allowed && decision.freshness.state === "stale");
}

/** Reports whether one outcome allows an operation that another denies. */
function allowsMore(one: Decided, other: Decided): boolean {
  if (one instanceof TenantryError || other instanceof TenantryError) return false;
  return one.some((decision, i) => decision.allowed && !other[i]?.allowed);
}

/** Reports whether an outcome takes the place of an error or a stale yes. */
function overrules(other: Decided, held: Decided, needsFresh: boolean): boolean {
  if (other instanceof TenantryError) return knowsChange.get(other) === true;
  // A decision uses no value that is known to be old, so a provisional one beats a stale one.
  const isNewer = other.every(({ freshness }) => replaces(freshness, held, needsFresh));
  return isNewer || allowsMore(held, other);
}

/** Lets a node decide, and others if its outcome is weak. The decisions share one freshness. */
export async function decideAtNodes(
  trip: Trip,
  ask: Ask<Decision[]>,
  inSession: boolean,
): Promise<Decision[]> {
  const send: Send<Decision[]> = (endpoint, options) => {
    const isRepeat = trip.tried.indexOf(endpoint) < trip.tried.length - 1;
    const session = inSession && !isRepeat ? trip.router.sessionAt(endpoint) : undefined;
    if (session) return ask(judgeIn(session, trip.call, trip.tenant), options);
    trip.byHttp = true;
    return ask(endpoint, options);
  };
  let held: Decided = await trip.first(send).catch((error) => {
    if (error instanceof TenantryError) return error;
    throw error;
  });
  // A denial binds later answers, even if its own outcome is not held.
  const seen = [held];
  const consider = (other: Decided): Progress => {
    const undoesDenial = seen.some((earlier) => allowsMore(other, earlier));
    const isTaken = overrules(other, held, seen.some(mayKnowChange)) && !undoesDenial;
    // A second error helps no caller, so it uses up the budget.
    const failsAgain = held instanceof TenantryError && other instanceof TenantryError;
    seen.push(other);
    if (isTaken) held = other;
    return { isBetter: isTaken && !failsAgain, wantsMore: isWeak(held) };
  };
  if (isWeak(held)) await trip.retry(send, consider);
  if (held instanceof TenantryError) throw held;
  return held;
}

type Result = Entry | TenantryError;

function isWeakResult(result: Result): boolean {
  if (result instanceof TenantryError) return result.code === "unavailable";
  return result.json !== undefined && result.freshness.state === "stale";
}

/** Replaces the weak results of some reads with better ones of other nodes. */
export async function improveReads(trip: Trip, items: BatchGetItem[], results: Result[]) {
  const places = [...results.keys()].filter((i) => isWeakResult(results[i] as Result));
  if (places.length === 0) return results;
  const weakItems = places.map((i) => items[i] as BatchGetItem);
  const send: Send<Result[]> = (endpoint, options) => {
    trip.byHttp = true;
    return readMany(trip.tenant, weakItems)(endpoint, options);
  };
  await trip.retry(send, (others) => {
    const progress = { isBetter: false, wantsMore: false };
    for (const [n, place] of places.entries()) {
      const held = results[place] as Result;
      const other = others instanceof TenantryError ? others : (others[n] as Result);
      const isError = held instanceof TenantryError;
      if (other instanceof TenantryError) {
        if (isError && mayKnowChange(other)) results[place] = other;
      } else if (isWeakResult(held) && replaces(other.freshness, held, !isError)) {
        results[place] = other;
        progress.isBetter = true;
      }
      progress.wantsMore ||= isWeakResult(results[place] as Result);
    }
    return progress;
  });
  return results;
}
