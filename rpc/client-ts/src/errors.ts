import type { Freshness } from "./types.js";

/**
 * - `not_found`: the origin has no such item.
 * - `invalid_argument`: a name or an option is invalid.
 * - `failed_precondition`: the kind is not configured.
 * - `unauthenticated`, `permission_denied`: the token is invalid, or does not allow the call.
 * - `resource_exhausted`: the call exceeds a limit.
 * - `unavailable`: there is no answer now. This is never a no.
 */
export type ErrorCode = (typeof codes)[number];

const codes = [
  "not_found",
  "invalid_argument",
  "failed_precondition",
  "unauthenticated",
  "permission_denied",
  "resource_exhausted",
  "unavailable",
] as const;

/** Converts a code of Connect. All codes without a meaning for callers become "unavailable". */
export function errorCode(code: string): ErrorCode {
  return codes.find((known) => known === code) ?? "unavailable";
}

const BRAND = Symbol.for("@tenantry/client.TenantryError");

/** The error of all methods. */
export class TenantryError extends Error {
  // A process may load this package with both import and require. Then there are two classes.
  static {
    Object.defineProperty(TenantryError.prototype, BRAND, { value: true });
    Object.defineProperty(TenantryError, Symbol.hasInstance, {
      value(this: unknown, error: { [BRAND]?: true } | undefined) {
        if (this === TenantryError) return error?.[BRAND] === true;
        return Function.prototype[Symbol.hasInstance].call(this, error); // for a subclass
      },
    });
  }

  override readonly name = "TenantryError";
  readonly code: ErrorCode;
  /** A stable word: a node's reason, "unreachable", "old_node", "stale", "token", or "closed". */
  readonly reason: string;
  /** The time until a retry makes sense, for `unavailable` and `resource_exhausted`. */
  readonly retryAfterMs: number;
  /** Says how current a `not_found` is. */
  readonly freshness: Freshness | undefined;

  constructor(
    code: ErrorCode,
    message: string,
    more: { reason?: string; retryAfterMs?: number; freshness?: Freshness; cause?: unknown } = {},
  ) {
    super(message, more); // takes the cause
    this.code = code;
    this.reason = more.reason || code;
    this.retryAfterMs = more.retryAfterMs || 1000;
    this.freshness = more.freshness;
  }
}

export function hasCode(error: unknown, ...wanted: ErrorCode[]): boolean {
  return error instanceof TenantryError && wanted.includes(error.code);
}

export function invalid(field: string, problem: string): TenantryError {
  return new TenantryError("invalid_argument", `${field}: ${problem}`);
}

export function unavailable(reason: string, message: string, cause?: unknown): TenantryError {
  return new TenantryError("unavailable", message, cause ? { reason, cause } : { reason });
}

export function closed(): TenantryError {
  return unavailable("closed", "the client is closed; create a new one");
}

const nodeFaults = ["unreachable", "busy", "no_keys", "no_owner", "canceled", "old_node"];

/** Reports whether an error concerns only one node, so that another may have the answer. */
export function isNodeFault(error: TenantryError): boolean {
  return nodeFaults.includes(error.reason);
}

/** Whether the node of an error knows of a change. Without an entry, it may. */
export const knowsChange = new WeakMap<TenantryError, boolean>();
