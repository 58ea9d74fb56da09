import { createSecureContext, type SecureContext, type SecureContextOptions } from "node:tls";
import { invalid } from "./errors.js";
import { idText } from "./names.js";
import { Patterns } from "./patterns.js";
import type { ClientOptions, Logger, OnDecision, TlsOptions } from "./types.js";

/** The options of a client, checked and with their defaults. */
export interface Settings {
  urls: URL[];
  token: ClientOptions["token"];
  secureContext: SecureContext | undefined;
  servername: string | undefined;
  /** In lowercase, because nodes may fold the names of tenants. */
  nearTenants: Patterns;
  nearBytes: number;
  route: boolean;
  timeoutMs: number;
  logger: Logger;
  onDecision: OnDecision | undefined;
}

export function toSettings(options: ClientOptions): Settings {
  if (!Array.isArray(options?.nodes) || options.nodes.length === 0) {
    throw invalid("nodes", 'must list at least one URL, such as ["http://127.0.0.1:7070"]');
  }
  checkOptions(options, [
    "nodes",
    "token",
    "tls",
    "nearCache",
    "route",
    "timeoutMs",
    "logger",
    "onDecision",
  ]);
  const { nodes, token, tls, nearCache, route = true, timeoutMs = 5000, logger } = options;
  if (logger && typeof logger.warn !== "function") throw invalid("logger", "needs a method warn");
  return {
    urls: nodes.map(parseUrl),
    token,
    secureContext: tls && toSecureContext(tls),
    servername: tls?.servername,
    nearTenants: new Patterns(nearCache ? parseTenants(nearCache) : []),
    nearBytes: checkNumber("nearCache.bytes", nearCache?.bytes ?? 64 << 20, 1, 2 ** 40),
    route,
    timeoutMs: checkTimeout(timeoutMs),
    logger: logger ?? console,
    onDecision: checkOnDecision(options.onDecision),
  };
}

export function checkOnDecision(onDecision: OnDecision | undefined): OnDecision | undefined {
  if (onDecision === undefined || typeof onDecision === "function") return onDecision;
  throw invalid("onDecision", "must be a function");
}

export function checkNumber(field: string, value: number, min: number, max: number): number {
  if (typeof value === "number" && value >= min && value <= max) return value;
  throw invalid(field, `must be a number from ${min} to ${max}`);
}

export function checkTimeout(ms: number): number {
  return checkNumber("timeoutMs", ms, 1, 2 ** 31 - 1);
}

/** Refuses unknown options. If it ignored `maxAge`, a copy would answer in place of the origin. */
export function checkOptions(options: object | undefined, known: readonly string[]): void {
  if (options === undefined) return;
  if (typeof options !== "object" || !options) {
    throw invalid("options", `must be an object, such as { ${known[0]}: … }`);
  }
  for (const key of Object.keys(options)) {
    if (known.includes(key)) continue;
    throw invalid(key, `is not an option; choose from ${known.join(", ")}`);
  }
}

function toSecureContext(tls: TlsOptions): SecureContext {
  // As in Go and curl, `ca` need not be a root. Node.js ignores this before 20.18 and 22.9.
  const allowPartialTrustChain = Boolean(tls.ca);
  return createSecureContext({ allowPartialTrustChain, ...tls } as SecureContextOptions);
}

function parseUrl(text: string, index: number): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url && /^https?:$/.test(url.protocol) && url.href === url.origin + url.pathname) return url;
  const shown = String(text)
    .replace(/(\w+:\/\/)?.*@/s, "$1…@")
    .replace(/\?.*/s, "?…"); // secrets
  throw invalid(
    `nodes[${index}]`,
    `cannot use "${shown}"; write an http or https URL of the rpc port, such as http://10.0.0.1:7070`,
  );
}

function parseTenants(nearCache: NonNullable<ClientOptions["nearCache"]>): string[] {
  const field = "nearCache.tenants";
  const problem = 'must list names or prefixes, such as ["123", "eu-*"] or ["*"]';
  if (!Array.isArray(nearCache.tenants)) throw invalid(field, problem);
  checkOptions(nearCache, ["tenants", "bytes"]);
  const patterns = nearCache.tenants.map((id) => idText(field, id).toLowerCase());
  if (!patterns.every((p) => p && /^[\w.-]{0,64}\*?$/.test(p))) throw invalid(field, problem);
  return patterns;
}
