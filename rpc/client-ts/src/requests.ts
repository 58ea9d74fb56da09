// The unary requests. Each function checks its arguments, and returns a function for one attempt.

import { Code, ConnectError } from "@connectrpc/connect";
import type { OnDemandKind, PassOptions } from "./backend.js";
import { isCurrent } from "./current.js";
import { advise, diagnose } from "./diagnosis.js";
import { MAX_RESPONSE_BYTES } from "./endpoint.js";
import type { Entry } from "./entry.js";
import { type ErrorCode, isNodeFault, TenantryError, unavailable } from "./errors.js";
import type { RequestOptions, Send } from "./failover.js";
import type { BatchGetItem } from "./gen/tenantry/v1/cache_pb.js";
import { checkKey } from "./names.js";
import type { Judge } from "./question.js";
import { checksRoles, notConfigured, type Question, tooFewCredits } from "./rules.js";
import type { CostOptions, Decision, Freshness, Reason, ReasonCode } from "./types.js";
import { acceptStale, maxAge, toEntry, toFreshness } from "./wire.js";

export function readMany(tenant: string, items: BatchGetItem[]): Send<(Entry | TenantryError)[]> {
  return async (endpoint, options) => {
    const { results, node } = await endpoint.cache.batchGet({ tenant, items }, options);
    return items.map((_, i) => toEntry(results[i], node));
  };
}

export function readOne(tenant: string, item: BatchGetItem): Send<Entry | TenantryError> {
  return async (endpoint, options) => {
    const { results, node } = await endpoint.cache.batchGet({ tenant, items: [item] }, options);
    const entry = toEntry(results[0], node);
    if (entry instanceof TenantryError && isNodeFault(entry)) throw entry;
    return entry;
  };
}

/** One attempt of a question. */
export type Ask<T> = (judge: Judge, options: RequestOptions) => Promise<T>;

const aboutCredits = ["operation_not_configured", "balance_unknown", "credits_insufficient"];

function oldNode(url: string): TenantryError {
  const problem = "is too old for this question or for the settings of the cluster";
  return unavailable("old_node", `${url} ${problem}; upgrade it`);
}

/** Lets a node decide. It takes no answer from rules before `minRules`. */
export function ask(
  q: Question,
  bounds: CostOptions | undefined,
  minRules: () => number,
): Ask<Decision> {
  // Version 1 of the rules ignores what it does not know, and does not name itself.
  const checkRules = (url: string, rules: number) => {
    const hasQuantity = q.quantity && q.type !== "permit";
    if (rules < minRules() || (hasQuantity && rules < 2)) throw oldNode(url);
  };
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
      checkRules(url, m.rules);
      const [all, freshness] = [m.reasons.map(toReason), toFreshness(m.freshness)];
      if (q.type === "authorize") return toDecision(m.allowed, all, freshness, m);
      // An older node checks the credits anyway.
      const reasons = all.filter(({ code }) => !aboutCredits.includes(code));
      const allowed = all.length > 0 ? reasons.length === 0 : m.allowed;
      return toDecision(allowed, reasons, freshness, { role: m.role, roles: m.roles });
    };
  }
  return async ({ entitlement, url }, options) => {
    try {
      const skipBalanceIfFree = q.hidesBalance === true;
      const m = await entitlement.checkCredits({ ...request, skipBalanceIfFree }, options);
      checkRules(url, m.rules);
      const passes = m.canAfford || q.type === "price"; // as in the rules: the cost exists
      const reasons = passes ? [] : [tooFewCredits(m.creditCost, m.availableCredits)];
      return toDecision(passes, reasons, toFreshness(m.freshness), m);
    } catch (cause) {
      const { code, reason, message, freshness } = diagnose(url, cause);
      if (code !== "not_found" || !freshness) throw cause;
      if (reason !== "absent") return toDecision(false, [notConfigured(q)], freshness, {});
      // The error lacks the cost, which a decision from copies has.
      const price = await entitlement.checkCredits({ ...request, userId: "" }, options);
      checkRules(url, price.rules);
      return toDecision(false, [{ code: "balance_unknown", text: message }], freshness, price);
    }
  };
}

/** Is {@link ask} for a batch. Nodes before 0.7.0 name no rules. */
export function askMany(
  q: Question,
  operations: string[],
  bounds: CostOptions | undefined,
  minRules = 0,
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
    const m = await decisions.authorizeMany(request, options).catch((cause) => {
      throw ConnectError.from(cause).code === Code.Unimplemented ? oldNode(url) : cause;
    });
    if (m.rules < minRules) throw oldNode(url);
    if (m.results.length !== operations.length) throw new ConnectError("wrong number of results");
    const freshness = toFreshness(m.freshness);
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
