// The option `current`.

import { invalid } from "./errors.js";
import type { CurrentOptions } from "./types.js";

/** Refuses a value such as "true", which would otherwise get an answer from a copy. */
export function isCurrent(options: CurrentOptions | undefined): boolean {
  const current = options?.current;
  if (current === undefined || typeof current === "boolean") return current === true;
  throw invalid("current", "must be true or false");
}
