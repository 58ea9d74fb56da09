// A node ignores the fields of a request that it does not know. So an answer that lacks a field
// which this package needs is an error, and never a yes.

import type { Entry } from "./entry.js";
import { TenantryError, unavailable } from "./errors.js";

/** The version of the rules in 0.8.0, the oldest release that this package supports. */
export const OLDEST_RULES = 3;

/** Makes a call go on with another node. */
export function oldNode(url: string): TenantryError {
  const problem = "the node is too old for this library; upgrade it to 0.8.0";
  return unavailable("old_node", `${url}: ${problem}`);
}

/** Reports whether a request has asked for a current answer, and got another one. */
export function ignoresCurrent(
  request: { current: boolean },
  result: Pick<Entry, "freshness"> | TenantryError,
): boolean {
  return request.current && !(result instanceof TenantryError) && !result.freshness.current;
}
