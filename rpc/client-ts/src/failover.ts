import { performance } from "node:perf_hooks";
import type { Call } from "./calls.js";
import { diagnose } from "./diagnosis.js";
import { type Endpoint, headersOf } from "./endpoint.js";
import { isNodeFault, type TenantryError, unavailable } from "./errors.js";
import { MIN_SILENCE_MS } from "./overload.js";
import type { Router } from "./router.js";
import { type Session, TICK_MS } from "./session.js";

export const AVOID_MS = 30_000;
/** Without a session, only time shows a frozen node. This is more than a read of the origin. */
export const ATTEMPT_MS = 2500;

export interface RequestOptions {
  headers: Record<string, string>;
  signal: AbortSignal;
}

export type Send<T> = (endpoint: Endpoint, options: RequestOptions) => Promise<T>;

/**
 * Sends a request to one address after the other, until a node answers. All requests only read, so
 * a repeat is safe. Each address gets two attempts, because a load balancer has more nodes. It adds
 * them to `tried`.
 */
export async function unary<T>(
  router: Router,
  call: Call,
  tenant: string,
  send: Send<T>,
  tried: Endpoint[] = [],
): Promise<T> {
  const { stats } = router.shared;
  const attempts = (endpoint: Endpoint) => tried.filter((e) => e === endpoint).length;
  let failure = call.lost;
  for (;;) {
    const session = await router.route(call, tenant);
    const [endpoint, next] = candidates(router, session).sort((a, b) => attempts(a) - attempts(b));
    if (!endpoint || attempts(endpoint) === 2) throw failure;
    if (failure && !endpoint.overload.admitRetry()) throw failure;
    tried.push(endpoint);
    const abort = call.attempt();
    const watched = session?.endpoint === endpoint && session.answers ? session : undefined;
    // The last choice gets all the remaining time.
    const mayLeave = next ? attempts(next) === 0 : watched && tried.length === 1;
    const watchdog = mayLeave ? abortIfSilent(abort, watched) : undefined;
    call.waitsFor = endpoint.url;
    stats.unaryCalls++;
    try {
      const headers = headersOf(router.token, call.traceparent);
      const result = await send(endpoint, { headers, signal: abort.signal });
      endpoint.avoidUntil = 0;
      router.answered(endpoint);
      return result;
    } catch (cause) {
      if (call.hasEnded) {
        noteOverload(endpoint, call);
        endpoint.avoidUntil = performance.now() + AVOID_MS;
        throw cause; // the caller has its error
      }
      failure = abort.signal.aborted ? silent(endpoint) : diagnose(endpoint.url, cause);
      noteOverload(endpoint, call, failure);
      if (!isNodeFault(failure)) throw failure;
      endpoint.avoidUntil = performance.now() + AVOID_MS;
      stats.failovers++;
    } finally {
      clearInterval(watchdog);
    }
  }
}

/** Notes a failure if it shows that a node is overloaded. */
export function noteOverload(endpoint: Endpoint, call: Call, failure?: TenantryError): void {
  // A timer may fire a moment early.
  const hasTimedOut = call.hasEnded && performance.now() > call.deadline - 2;
  const isSlow = hasTimedOut && call.timeoutMs >= MIN_SILENCE_MS;
  if (isSlow || failure?.reason === "busy") endpoint.overload.note();
}

/** Returns the addresses for a request, the best first. */
export function candidates(router: Router, session?: Session): Endpoint[] {
  const now = performance.now();
  const { configured, members } = router.shared.cluster;
  const isMember = (s: Session) => members.some((member) => member.name === s.node);
  const others = [...configured, ...router.sessions.filter(isMember).map((s) => s.endpoint)];
  others.sort((a, b) => Math.max(a.avoidUntil, now) - Math.max(b.avoidUntil, now));
  return [...new Set(session ? [session.endpoint, ...others] : others)];
}

function abortIfSilent(abort: AbortController, session: Session | undefined): NodeJS.Timeout {
  return setInterval(() => session?.answers || abort.abort(), session ? TICK_MS : ATTEMPT_MS);
}

function silent(endpoint: Endpoint): TenantryError {
  return unavailable("unreachable", `${endpoint.url} does not answer; check the node`);
}
