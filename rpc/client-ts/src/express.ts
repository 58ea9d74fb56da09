/** Middleware for Express 4 and 5. It fails closed: without an answer, the response is 503. */

import type { NextFunction, Request, Response } from "express";
import type { Client } from "./client.js";
import { isCurrent } from "./current.js";
import { invalid } from "./errors.js";
import {
  type GuardOptions,
  gate,
  type Identity,
  identified,
  type Name,
  Reply,
  replyToErrors,
} from "./gate.js";
import { quantityOf } from "./names.js";
import { readQuery } from "./query.js";
import { checkOptions } from "./settings.js";
import type {
  AgeOptions,
  CostOptions,
  CurrentOptions,
  Decision,
  Id,
  StaleOptions,
} from "./types.js";

const UNIT_MS: Record<string, number> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000 };

/** It is generic, so that the handlers after it keep the types of their parameters. */
export type Middleware = <P>(req: Request<P>, res: Response, next: NextFunction) => void;

type FromRequest<T> = (req: Request, res: Response) => T | Promise<T>;

export type { Identity };

export interface RequireOptions extends GuardOptions<Request, Response> {}

export interface EndpointOptions extends StaleOptions, CurrentOptions {
  client: Client;
  /** Returns the tenant of a request. Take it from your login. A `not_found` in it gets 401. */
  tenant: FromRequest<Name>;
  /** Returns the user of a credit check. Default: the optional query parameter `userId`. */
  userId?: FromRequest<Name>;
}

/**
 * Lets a request pass only if its user may run the operation, and puts the decision into
 * `res.locals.decision`. A no gets 403 with the reasons. A request without an identity gets 401,
 * also if `identify` throws `not_found`. A yes reserves nothing, so the handler still debits the
 * cost.
 */
export function requireOperation(
  client: Client,
  operation: string,
  identify: FromRequest<Identity | null | undefined>,
  options: RequireOptions = {},
): Middleware {
  const check = gate(client, operation, identify, options);
  return middleware(async (req, res) => {
    const result = await check(req, res);
    if (result instanceof Reply) return result;
    res.locals.decision = result;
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
  const { client, acceptStaleMs } = options;
  const isAlwaysCurrent = isCurrent(options);
  if (typeof options.tenant !== "function") throw invalid("tenant", "must be a function");
  const serve = replyToErrors(client, async (req: Request, res: Response) => {
    const [, users, segment] =
      /^\/api\/(?:credits\/check|(users))\/([^/]+)\/?$/.exec(req.path) ?? [];
    if (!segment || (req.method !== "GET" && req.method !== "HEAD")) return undefined;
    const key = decode(segment);
    const tenant = (await identified(() => options.tenant(req, res))) as Id;
    // With its own function for the user, an application may give any name a meaning.
    const known = users || options.userId ? ["maxAge"] : ["userId", "maxAge"];
    if (!users) known.push("quantity");
    known.push("current");
    const query = readQuery(req.url, known, req.query);
    const age = parseMaxAge(query.get("maxAge"));
    if (parseCurrent(query.get("current")) || isAlwaysCurrent) age.current = true;
    if (users) {
      const { json, freshness } = await client.getUserProfile(tenant, key, age);
      return new Reply(200, json, freshness);
    }
    const asked: CostOptions & { userId?: Id } = { ...age, acceptStaleMs };
    if (query.has("quantity")) asked.quantity = quantityOf(query.get("quantity")).text;
    if (options.userId) asked.userId = (await identified(() => options.userId?.(req, res))) as Id;
    else if (query.has("userId")) asked.userId = query.get("userId") as Id;
    return creditsReply(key, await client.checkCredits(tenant, key, asked));
  });
  return middleware(serve);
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

function creditsReply(operation: string, decision: Decision): Reply {
  const { cost, available, freshness } = decision;
  const [reason] = decision.reasons;
  if (reason?.code === "operation_not_configured") {
    return new Reply(404, { error: "Operation not configured", operation }, freshness);
  }
  if (reason?.code === "balance_unknown") {
    return new Reply(404, { error: reason.text, reason: "absent" }, freshness);
  }
  // Like the route of a node, it says true without a user. Only a price has this reason.
  const canAfford = decision.allowed || reason?.code === "user_unknown";
  // JSON.stringify cannot write a number with all its digits.
  const fields = [
    `"operation":${JSON.stringify(operation)}`,
    `"creditCost":${cost}`,
    `"canAfford":${canAfford}`,
  ];
  if (available) fields.push(`"availableCredits":${available}`);
  return new Reply(200, `{${fields.join()}}`, freshness);
}

/** Sends the reply of `handle`. Only a result of undefined lets the request pass. */
function middleware(
  handle: (req: Request, res: Response) => Promise<Reply | undefined>,
): Middleware {
  return (req, res, next) =>
    handle(req as Request, res)
      .then((reply) => (reply ? send(res, reply) : next()))
      // Express would take undefined or "route" for a pass.
      .catch((error) => next(error && typeof error === "object" ? error : new Error(`${error}`)));
}

function send(res: Response, { status, headers, body }: Reply): void {
  res.set(headers);
  res.status(status).send(body);
}

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    throw invalid("path", "has an invalid percent-encoding");
  }
}
