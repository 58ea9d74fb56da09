// The option `acceptStaleMs`.

import { unavailable } from "./errors.js";
import type { Question } from "./rules.js";
import type { Decision, Freshness, StaleOptions } from "./types.js";

/** Reports whether an answer may grant something: it is not stale, or the options accept its age. */
export function mayGrant({ state, ageMs }: Freshness, options: StaleOptions | undefined): boolean {
  const acceptedMs = options?.acceptStaleMs ?? 0;
  return state !== "stale" || (acceptedMs > 0 && ageMs <= acceptedMs);
}

/** Throws for a stale yes, as a node does. Nodes of 0.8.0 send each one. */
export function refuseStale(
  q: Question,
  decisions: Decision[],
  options: StaleOptions | undefined,
): void {
  const yes = decisions.find((decision) => decision.allowed);
  if (!yes || q.type === "price" || mayGrant(yes.freshness, options)) return;
  const { ageMs } = yes.freshness;
  throw unavailable("stale", `allowed, but stale and ${ageMs} ms old; retry, or set acceptStaleMs`);
}
