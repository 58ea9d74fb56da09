// What the guards of all frameworks share: who passes, and the reply for everybody else.

import { performance } from "node:perf_hooks";
import type { Client } from "./client.js";
import { isCurrent } from "./current.js";
import { hasCode, invalid, TenantryError } from "./errors.js";
import { checkKey, idText, quantityOf } from "./names.js";
import { checkOptions, checkTimeout } from "./settings.js";
import type { AllowedOptions, CostOptions, Decision, Freshness, Id, Quantity } from "./types.js";
import { maxAge } from "./wire.js";

const LOG_PAUSE_MS = 10_000;
const OPTIONS = ["skipCredits", "quantity", "acceptStaleMs", "maxAgeMs", "current", "timeoutMs"];

/** A function of the first two arguments that a framework gives to its handlers. */
export type From<R, C, T> = (request: R, context: C) => T | Promise<T>;

/** A name from a request. The types of frameworks allow a list, which gets 400. */
export type Name = Id | string[] | null | undefined;

export interface Identity {
  tenant: Name;
  userId: Name;
}

export interface GuardOptions<R = Request, C = unknown>
  extends Omit<AllowedOptions, "signal" | "traceparent" | "quantity"> {
  /** Multiplies the cost. If a function returns no valid quantity, the request gets 400. */
  quantity?: Quantity | From<R, C, Quantity | undefined>;
}

/** A response with JSON, for any framework. */
export class Reply {
  readonly body: string;
  readonly headers: Record<string, string> = {
    "Content-Type": "application/json; charset=utf-8",
    "Cache-Control": "no-store",
    "X-Content-Type-Options": "nosniff",
  };

  /** A string is JSON already. */
  constructor(
    readonly status: number,
    body: object | string,
    freshness?: Freshness,
  ) {
    this.body = typeof body === "string" ? body : JSON.stringify(body);
    if (freshness) this.headers["Tenantry-Freshness"] = freshness.state;
  }
}

/** Returns a function that finds the yes for a request, or its refusal. */
export function gate<R, C>(
  client: Client,
  operation: string,
  identify: From<R, C, Identity | null | undefined>,
  options: GuardOptions<R, C>,
): (request: R, context: C) => Promise<Decision | Reply> {
  checkKey("operation", idText("operation", operation));
  if (typeof identify !== "function") throw invalid("identify", "must be a function");
  // A wrong option stops the start. Later, it would blame each request with a 400.
  checkOptions(options, OPTIONS);
  if (options.timeoutMs !== undefined) checkTimeout(options.timeoutMs);
  maxAge(options);
  const { quantity } = options;
  if ("quantity" in options && typeof quantity !== "function") quantityOf(quantity);
  if (quantity !== undefined && options.skipCredits === true) {
    throw invalid("quantity", "has no effect with skipCredits; remove one of them");
  }
  const method = options.skipCredits === true ? "permits" : "authorize";
  const limits = {
    maxAgeMs: options.maxAgeMs,
    acceptStaleMs: options.acceptStaleMs,
    current: isCurrent(options),
    timeoutMs: options.timeoutMs,
  };
  return replyToErrors(client, async (request: R, context: C) => {
    const { tenant, userId } = (await identified(() => identify(request, context))) ?? {};
    if ((tenant ?? "") === "" || (userId ?? "") === "") return unauthenticated();
    const asked: CostOptions = { ...limits };
    if (quantity !== undefined) {
      asked.quantity = typeof quantity === "function" ? await quantity(request, context) : quantity;
    }
    const decision = await client[method](tenant as Id, operation, userId as Id, asked);
    if (decision.allowed) return decision;
    const reasons = decision.reasons.map(({ code, text }) => `${code}: ${text}`);
    return new Reply(403, { error: "forbidden", reasons }, decision.freshness);
  });
}

function unauthenticated(): Reply {
  return new Reply(401, { error: "unauthenticated" });
}

/**
 * Runs the application's search for the caller, inside {@link replyToErrors}. The messages of its
 * reads may name a credential, such as the hash of an API key, so no reply has them.
 */
export async function identified<T>(identify: () => T | Promise<T>): Promise<T> {
  try {
    return await identify();
  } catch (error) {
    if (hasCode(error, "not_found")) throw unauthenticated();
    if (hasCode(error, "invalid_argument")) throw new Reply(400, { error: "invalid_argument" });
    throw error;
  }
}

/**
 * Answers if `handle` throws a {@link Reply} or a {@link TenantryError}. Other errors go to the
 * framework.
 */
export function replyToErrors<R, C, T>(
  client: Client,
  handle: (request: R, context: C) => Promise<T>,
): (request: R, context: C) => Promise<T | Reply> {
  if (typeof client?.authorize !== "function") throw invalid("client", "use createClient");
  let nextLog = 0;

  const refuse = (error: unknown): Reply => {
    if (error instanceof Reply) return error;
    if (!(error instanceof TenantryError)) throw error;
    const { code, message, reason, freshness } = error;
    if (code === "invalid_argument") return new Reply(400, { error: code, message });
    if (code === "not_found") return new Reply(404, { error: message, reason }, freshness);
    // The message may name addresses, so only the log gets it.
    if (performance.now() >= nextLog) {
      nextLog = performance.now() + LOG_PAUSE_MS;
      client.logger.warn(`tenantry: answering 503: ${message}`);
    }
    const reply = new Reply(503, { error: "unavailable", reason });
    reply.headers["Retry-After"] = String(Math.ceil(error.retryAfterMs / 1000));
    return reply;
  };

  return (request, context) => handle(request, context).catch(refuse);
}
