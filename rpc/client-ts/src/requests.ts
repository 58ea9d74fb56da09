// The unary requests. Each function checks its arguments, and returns a function for one attempt.

import { Code, ConnectError } from "@connectrpc/connect";
import type { OnDemandKind, PassOptions } from "./backend.js";
import { isCurrent } from "./current.js";
import { advise, diagnose } from "./diagnosis.js";
import { MAX_RESPONSE_BYTES } from "./endpoint.js";
import type { Entry } from "./entry.js";
import { type ErrorCode, isNodeFault, TenantryError } from "./errors.js";
import type { RequestOptions, Send } from "./failover.js";
import type { BatchGetItem } from "./gen/tenantry/v1/cache_pb.js";
import type { Freshness as FreshnessMessage } from "./gen/tenantry/v1/freshness_pb.js";
import { checkKey } from "./names.js";
import { ignoresCurrent, OLDEST_RULES, oldNode } from "./oldnode.js";
import type { Judge } from "./question.js";
import { checksRoles, notConfigured, type Question, tooFewCredits } from "./rules.js";
import type { CostOptions, Decision, Freshness, Reason, ReasonCode } from "./types.js";
import { acceptStale, maxAge, toEntry, toFreshness } from "./wire.js";

export function readMany(tenant: string, items: BatchGetItem[]): Send<(Entry | TenantryError)[]> {
  return async (endpoint, options) => {
    const { results, node } = await endpoint.cache.batchGet({ tenant, items }, options);
    return items.map((item, i) => {
      const entry = toEntry(results[i], node);
      if (ignoresCurrent(item, entry)) throw oldNode(endpoint.url);
      return entry;
    });
  };
}

export function readOne(tenant: string, item: BatchGetItem): Send<Entry | TenantryError> {
  return async (endpoint, options) => {
    const { results, node } = await endpoint.cache.batchGet({ tenant, items: [item] }, options);
    const entry = toEntry(results[0], node);
    if (ignoresCurrent(item, entry)) throw oldNode(endpoint.url);
    if (entry instanceof TenantryError && isNodeFault(entry)) throw entry;
    return entry;
  };
}

/** One attempt of a question. */
export type Ask<T> = (judge: Judge, options: RequestOptions) => Promise<T>;

/** Returns the freshness of a node's decision, or throws if the node is too old for the request. */
function checkedFreshness(
  url: string,
  request: { current: boolean },
  response: { rules: number; freshness?: FreshnessMessage | undefined },
  minRules: number,
): Freshness {
  const freshness = toFreshness(response.freshness);
  if (response.rules < minRules || ignoresCurrent(request, { freshness })) throw oldNode(url);
  return freshness;
}

/** Lets a node decide. It takes no answer from rules before `minRules`. */
export function ask(
  q: Question,
  bounds: CostOptions | undefined,
  minRules = OLDEST_RULES,
): Ask<Decision> {
  const request = {
    tenant: q.tenant,
    operation: q.operation,
    userId: q.user,
    quantity: q.quantity?.text,
    maxAge: maxAge(bounds),
    current: isCurrent(bounds),
    acceptStale: acceptStale(bounds),
  };
  if (checksRoles(q)) {
    return async ({ entitlement, url }, options) => {
      const m = await entitlement.authorize(
        { ...request, skipCredits: q.type === "permit" },
        options,
      );
      const freshness = checkedFreshness(url, request, m, minRules);
      return toDecision(m.allowed, m.reasons.map(toReason), freshness, m);
    };
  }
  return async ({ entitlement, url }, options) => {
    try {
      const skipBalanceIfFree = q.hidesBalance === true;
      const m = await entitlement.checkCredits({ ...request, skipBalanceIfFree }, options);
      const freshness = checkedFreshness(url, request, m, minRules);
      const passes = m.canAfford || q.type === "price"; // as in the rules: the cost exists
      const reasons = passes ? [] : [tooFewCredits(m.creditCost, m.availableCredits)];
      return toDecision(passes, reasons, freshness, m);
    } catch (cause) {
      const { code, reason, message, freshness } = diagnose(url, cause);
      if (code !== "not_found" || !freshness) throw cause;
      if (ignoresCurrent(request, { freshness })) throw oldNode(url);
      if (reason !== "absent") return toDecision(false, [notConfigured(q)], freshness, {});
      // The error lacks the cost, which a decision from copies has.
      const price = await entitlement.checkCredits({ ...request, userId: "" }, options);
      if (price.rules < minRules) throw oldNode(url);
      return toDecision(false, [{ code: "balance_unknown", text: message }], freshness, price);
    }
  };
}

/** Is {@link ask} for a batch. */
export function askMany(
  q: Question,
  operations: string[],
  bounds: CostOptions | undefined,
  minRules = OLDEST_RULES,
): Ask<Decision[]> {
  const request = {
    tenant: q.tenant,
    operations,
    userId: q.user,
    skipCredits: q.type === "permit",
    quantity: q.quantity?.text,
    maxAge: maxAge(bounds),
    current: isCurrent(bounds),
    acceptStale: acceptStale(bounds),
  };
  return async ({ decisions, url }, options) => {
    const m = await decisions.authorizeMany(request, options);
    const freshness = checkedFreshness(url, request, m, minRules);
    if (m.results.length !== operations.length) throw new ConnectError("wrong number of results");
    return m.results.map((r) => toDecision(r.allowed, r.reasons.map(toReason), freshness, r));
  };
}

/** Returns the question of one operation in the form of a batch. */
export function asBatch(ask: Ask<Decision>): Ask<Decision[]> {
  return async (judge, options) => [await ask(judge, options)];
}

function toDecision(
  allowed: boolean,
  reasons: Reason[],
  { state, source, ageMs, node, current }: Freshness,
  details: { creditCost?: string; availableCredits?: string; role?: string; roles?: string[] },
): Decision {
  const cost = details.creditCost || undefined;
  const available = details.availableCredits || undefined;
  const freshness = { state, source, ageMs, node, ...(current && { current }) };
  const decision: Decision = { allowed, reasons, cost, available, freshness };
  if (details.role) decision.role = details.role;
  if (details.roles?.length) decision.roles = details.roles;
  return decision;
}

function toReason(line: string): Reason {
  const [code, ...text] = line.split(": ");
  return { code: code as ReasonCode, text: text.join(": ") };
}

const routes = { history: "/api/history/", "audit-log": "/api/audit-logs/" };

const statusCodes: Record<number, ErrorCode> = {
  400: "invalid_argument",
  401: "unauthenticated",
  403: "permission_denied",
  404: "not_found",
  410: "not_found",
  422: "invalid_argument",
  429: "resource_exhausted",
};

/** Reads an on-demand kind. Only REST serves them. */
export function pass(
  tenant: string,
  kind: OnDemandKind,
  path: string,
  query: PassOptions["query"],
): Send<string> {
  const segments = path.split("/");
  for (const segment of segments) checkKey("path", segment);
  const target = `${routes[kind]}${segments.map(encodeURIComponent).join("/")}?${new URLSearchParams(query)}`;
  return async (endpoint, { headers, signal }) => {
    const response = await endpoint.get(target, { ...headers, "x-tenant-id": tenant }, signal);
    const body = await readBody(response.body);
    const { status, header } = response;
    if (!header.has("tenantry-node"))
      throw new ConnectError(`HTTP ${status}`, Code.Unknown, header);
    if (status < 300) return body;
    const code = statusCodes[status] ?? "unavailable";
    throw new TenantryError(
      code,
      advise(endpoint.url, code, `HTTP ${status} ${body.slice(0, 300)}`),
      {
        reason: /"reason":"(\w+)"/.exec(body)?.[1],
        retryAfterMs: Number(header.get("retry-after")) * 1000,
      },
    );
  };
}

async function readBody(body: AsyncIterable<Uint8Array>): Promise<string> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of body) {
    chunks.push(chunk);
    size += chunk.length;
    if (size > MAX_RESPONSE_BYTES) throw new ConnectError("the response is too large");
  }
  return Buffer.concat(chunks).toString();
}
