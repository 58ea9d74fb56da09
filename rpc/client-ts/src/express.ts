/** Middleware for Express 4 and 5. It fails closed: without an answer, the response is 503. */

import { performance } from "node:perf_hooks";
import type { NextFunction, Request, Response } from "express";
import type { Client } from "./client.js";
import { isCurrent } from "./current.js";
import { invalid, TenantryError } from "./errors.js";
import { checkKey, idText, quantityOf } from "./names.js";
import { readQuery } from "./query.js";
import { isAllowed } from "./rules.js";
import { checkOptions, checkTimeout } from "./settings.js";
import type {
  AgeOptions,
  AllowedOptions,
  CostOptions,
  CurrentOptions,
  Decision,
  Freshness,
  Id,
  Quantity,
  StaleOptions,
} from "./types.js";
import { maxAge } from "./wire.js";

const LOG_PAUSE_MS = 10_000;
const LIMITS = ["maxAgeMs", "current", "timeoutMs"];
const UNIT_MS: Record<string, number> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000 };

/** It is generic, so that the handlers after it keep the types of their parameters. */
export type Middleware = <P>(req: Request<P>, res: Response, next: NextFunction) => void;

type FromRequest<T> = (req: Request, res: Response) => T | Promise<T>;

/** A name from a request. The types of Express allow a list, which gets 400. */
type Name = Id | string[] | null | undefined;

export interface Identity {
  tenant: Name;
  userId: Name;
}

export interface RequireOptions
  extends Omit<AllowedOptions, "signal" | "traceparent" | "quantity"> {
  /** Multiplies the cost. If a function returns no valid quantity, the request gets 400. */
  quantity?: Quantity | FromRequest<Quantity | undefined>;
}

export interface EndpointOptions extends StaleOptions, CurrentOptions {
  client: Client;
  /** Returns the tenant of a request. Take it from your login. */
  tenant: FromRequest<Name>;
  /** Returns the user of a credit check. Default: the optional query parameter `userId`. */
  userId?: FromRequest<Name>;
}

/**
 * Lets a request pass only if its user may run the operation, and puts the decision into
 * `res.locals.decision`. A no gets 403 with the reasons. A request without an identity gets 401.
 * A yes reserves nothing, so the handler still debits the cost.
 */
export function requireOperation(
  client: Client,
  operation: string,
  identify: FromRequest<Identity | null | undefined>,
  options: RequireOptions = {},
): Middleware {
  checkKey("operation", idText("operation", operation));
  if (typeof identify !== "function") throw invalid("identify", "must be a function");
  // A wrong option stops the start. Later, it would blame each request with a 400.
  checkOptions(options, ["skipCredits", "quantity", "acceptStaleMs", ...LIMITS]);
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
    current: isCurrent(options),
    timeoutMs: options.timeoutMs,
  };
  return middleware(client, async (req, res) => {
    const { tenant, userId } = (await identify(req, res)) ?? {};
    if ((tenant ?? "") === "" || (userId ?? "") === "") {
      return { status: 401, body: { error: "unauthenticated" } };
    }
    const asked: CostOptions = { ...limits };
    if (quantity !== undefined) {
      asked.quantity = typeof quantity === "function" ? await quantity(req, res) : quantity;
    }
    const decision = await client[method](tenant as Id, operation, userId as Id, asked);
    if (!isAllowed(decision, options)) {
      const reasons = decision.reasons.map(({ code, text }) => `${code}: ${text}`);
      return { status: 403, body: { error: "forbidden", reasons }, freshness: decision.freshness };
    }
    res.locals.decision = decision;
    return undefined;
  });
}

/**
 * Serves `GET /api/credits/check/:operation` and `GET /api/users/:userId` as a node does, also with
 * `maxAge`, `current`, and `quantity`, and passes other requests on. It checks no permission, so
 * mount it behind your login.
 */
export function tenantry(options: EndpointOptions): Middleware {
  checkOptions(options, ["client", "tenant", "userId", "acceptStaleMs", "current"]);
  const { client } = options;
  const isAlwaysCurrent = isCurrent(options);
  if (typeof options.tenant !== "function") throw invalid("tenant", "must be a function");
  return middleware(client, async (req, res) => {
    const [, users, segment] =
      /^\/api\/(?:credits\/check|(users))\/([^/]+)\/?$/.exec(req.path) ?? [];
    if (!segment || (req.method !== "GET" && req.method !== "HEAD")) return undefined;
    const key = decode(segment);
    const tenant = (await options.tenant(req, res)) as Id;
    // With its own function for the user, an application may give any name a meaning.
    const known = users || options.userId ? ["maxAge"] : ["userId", "maxAge"];
    if (!users) known.push("quantity");
    known.push("current");
    const query = readQuery(req.url, known, req.query);
    const age = parseMaxAge(query.get("maxAge"));
    if (parseCurrent(query.get("current")) || isAlwaysCurrent) age.current = true;
    if (users) {
      const { json, freshness } = await client.getUserProfile(tenant, key, age);
      return { status: 200, body: json, freshness };
    }
    const asked: CostOptions & { userId?: Id } = age;
    if (query.has("quantity")) asked.quantity = quantityOf(query.get("quantity")).text;
    if (options.userId) asked.userId = (await options.userId(req, res)) as Id;
    else if (query.has("userId")) asked.userId = query.get("userId") as Id;
    return creditsReply(key, await client.checkCredits(tenant, key, asked), options);
  });
}

function parseCurrent(text: unknown = "false"): boolean {
  if (text !== "true" && text !== "false") throw invalid("current", "must be true or false");
  return text === "true";
}

function parseMaxAge(text: unknown): AgeOptions {
  if (text === undefined) return {};
  if (typeof text !== "string" || !/^(0|(\d+(\.\d+)?(ms|s|m|h))+)$/.test(text)) {
    throw invalid("maxAge", "must be a duration such as 0s, 500ms, or 1m30s");
  }
  let maxAgeMs = 0;
  for (const [, count, unit = ""] of text.matchAll(/([\d.]+)([a-z]+)/g)) {
    maxAgeMs += Number(count) * (UNIT_MS[unit] ?? 0);
  }
  return { maxAgeMs };
}

interface Reply {
  status: number;
  /** A string is JSON already. */
  body: object | string;
  freshness?: Freshness;
}

function creditsReply(operation: string, decision: Decision, options: StaleOptions): Reply {
  const { cost, available, freshness } = decision;
  const [reason] = decision.reasons;
  if (reason?.code === "operation_not_configured") {
    return { status: 404, body: { error: "Operation not configured", operation }, freshness };
  }
  if (reason?.code === "balance_unknown") {
    return { status: 404, body: { error: reason.text, reason: "absent" }, freshness };
  }
  // JSON.stringify cannot write a number with all its digits.
  const fields = [
    `"operation":${JSON.stringify(operation)}`,
    `"creditCost":${cost}`,
    `"canAfford":${isAllowed(decision, options)}`,
  ];
  if (available) fields.push(`"availableCredits":${available}`);
  return { status: 200, body: `{${fields.join()}}`, freshness };
}

/** Sends the reply of `handle`. Only a result of undefined lets the request pass. */
function middleware(
  client: Client,
  handle: (req: Request, res: Response) => Promise<Reply | undefined>,
): Middleware {
  if (typeof client?.authorize !== "function") throw invalid("client", "use createClient");
  let nextLog = 0;

  const refuse = (error: unknown, res: Response): Reply => {
    if (!(error instanceof TenantryError)) throw error;
    const { code, message, reason, freshness } = error;
    if (code === "invalid_argument") return { status: 400, body: { error: code, message } };
    if (code === "not_found") return { status: 404, body: { error: message, reason }, freshness };
    // The message may name addresses, so only the log gets it.
    if (performance.now() >= nextLog) {
      nextLog = performance.now() + LOG_PAUSE_MS;
      client.logger.warn(`tenantry: answering 503: ${message}`);
    }
    res.set("Retry-After", String(Math.ceil(error.retryAfterMs / 1000)));
    return { status: 503, body: { error: "unavailable", reason } };
  };

  return (req, res, next) =>
    handle(req as Request, res)
      .catch((error) => refuse(error, res))
      .then((reply) => (reply ? send(res, reply) : next()))
      // Express would take undefined or "route" for a pass.
      .catch((error) => next(error && typeof error === "object" ? error : new Error(`${error}`)));
}

function send(res: Response, { status, body, freshness }: Reply): void {
  if (freshness) res.set("Tenantry-Freshness", freshness.state);
  res.set({ "Cache-Control": "no-store", "X-Content-Type-Options": "nosniff" });
  res.status(status).type("json").send(body);
}

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    throw invalid("path", "has an invalid percent-encoding");
  }
}
