// The option `current`, also at nodes that do not know it.

import { invalid, TenantryError, unavailable } from "./errors.js";
import type { AgeOptions, CurrentOptions, Freshness } from "./types.js";

type Result = { freshness: Freshness } | TenantryError;

/** Refuses a value such as "true", which would otherwise get an answer from a copy. */
export function isCurrent(options: CurrentOptions | undefined): boolean {
  const current = options?.current;
  if (current === undefined || typeof current === "boolean") return current === true;
  throw invalid("current", "must be true or false");
}

export function notCurrent(): TenantryError {
  const message = "the node has no current answer, because the origin fails or is behind; retry";
  return unavailable("stale", message);
}

/**
 * Asks a node. One before 0.4.0 ignores `current`, so it is asked again with a maximum age of 0.
 * An error then takes the place of each stale answer.
 */
export async function askCurrent<T extends Result>(
  options: AgeOptions | undefined,
  ask: (options: AgeOptions | undefined) => Promise<T[]>,
): Promise<(T | TenantryError)[]> {
  const first = await ask(options);
  const isSettled = (r: Result) => r instanceof TenantryError || r.freshness.current;
  if (!isCurrent(options) || first.every(isSettled)) return first;
  const second = await ask({ ...options, maxAgeMs: 0 });
  return second.map((r) => (r.freshness?.state === "stale" ? notCurrent() : r));
}
