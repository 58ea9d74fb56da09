// Conversions between the messages of the protocol and the types of this package.

import { type Duration, durationFromMs } from "@bufbuild/protobuf/wkt";
import { isCurrent } from "./current.js";
import type { Entry } from "./entry.js";
import { errorCode, invalid, knowsChange, TenantryError } from "./errors.js";
import type { BatchGetItem, BatchGetResult } from "./gen/tenantry/v1/cache_pb.js";
import {
  Freshness_Source,
  Freshness_State,
  type Freshness as FreshnessMessage,
} from "./gen/tenantry/v1/freshness_pb.js";
import type { SessionCopy, SessionPong, SessionResult } from "./gen/tenantry/v1/session_pb.js";
import type { Extra, Offer } from "./keeper.js";
import { checkKey, checkName, idText } from "./names.js";
import { ActiveStatuses, SESSION_RULES, type Terms } from "./rules.js";
import { checkNumber } from "./settings.js";
import type { AgeOptions, Freshness, ReadOptions, StaleOptions } from "./types.js";

const MAX_AGE_MS = 1e12;
const MAX_TOKEN_LENGTH = 344; // 256 bytes in base64
const NO_TOKEN = new Uint8Array();

const states: Record<number, Freshness["state"]> = {
  [Freshness_State.FRESH]: "fresh",
  [Freshness_State.PROVISIONAL]: "provisional",
};

const sources: Record<number, Freshness["source"]> = {
  [Freshness_Source.EVENT]: "event",
  [Freshness_Source.PEER]: "peer",
  [Freshness_Source.ORIGIN]: "origin",
};

export function toText(bytes: Uint8Array, encoding?: "base64url" | "latin1"): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString(encoding);
}

export function toMs(d: Duration | undefined): number {
  return d ? Number(d.seconds) * 1000 + Math.ceil(d.nanos / 1e6) : 0;
}

/** Converts a freshness. An unknown state counts as stale. */
export function toFreshness(m: FreshnessMessage | undefined, node = ""): Freshness {
  return {
    state: states[m?.state ?? 0] ?? "stale",
    source: sources[m?.source ?? 0] ?? "memory",
    ageMs: toMs(m?.age),
    node: m?.node || node,
    version: m?.version?.toString(),
    token: m && toText(m.token, "base64url"),
    ...(m?.current && { current: true }),
  };
}

export function toEntry(m: BatchGetResult | undefined, node: string): Entry | TenantryError {
  if (m?.freshness && (!m.error || m.error.code === "not_found")) {
    const json = m.error ? undefined : toText(m.value);
    return { json, freshness: toFreshness(m.freshness, node) };
  }
  return toError(m, node);
}

export function toError(m: BatchGetResult | undefined, node: string): TenantryError {
  const { code = "", message = `${node} sent no result`, reason, retryDelay } = m?.error ?? {};
  const error = new TenantryError(errorCode(code), message, {
    reason,
    retryAfterMs: toMs(retryDelay),
    freshness: m?.freshness && toFreshness(m.freshness, node),
  });
  if (m?.error?.knowledge) knowsChange.set(error, m.error.knowledge.ofChange);
  return error;
}

export function toOffer(m: SessionResult, entry: Entry, since: number): Offer {
  const token = m.result?.freshness?.token;
  return { entry, since, keepMs: Number(m.keepMs), token, digest: m.digest };
}

export function toExtra(m: SessionCopy, node: string, since: number): Extra {
  return {
    kind: m.kind,
    key: m.key,
    toOffer() {
      const { ageMs, keepMs, token, digest } = m;
      const version = m.version?.toString();
      const freshness: Freshness = { state: "fresh", source: "memory", ageMs, node, version };
      return { entry: { json: toText(m.value), freshness }, since, keepMs, token, digest };
    },
  };
}

export function maxAge(options: AgeOptions | undefined): Duration | undefined {
  if (options?.maxAgeMs === undefined) return undefined;
  return durationFromMs(Math.floor(checkNumber("maxAgeMs", options.maxAgeMs, 0, MAX_AGE_MS)));
}

/** Returns the field `accept_stale` of a question. */
export function acceptStale(options: StaleOptions | undefined): Duration | undefined {
  const ms = options?.acceptStaleMs ?? 0;
  return ms > 0 ? durationFromMs(Math.floor(Math.min(ms, MAX_AGE_MS))) : undefined;
}

/** Checks a read, and returns its message. */
export function toItem(kind: string, key: string, options?: ReadOptions): BatchGetItem {
  checkName("kind", kind);
  checkKey("key", key);
  const item: BatchGetItem = {
    $typeName: "tenantry.v1.BatchGetItem",
    kind,
    key,
    maxAge: maxAge(options),
    minVersion: 0n,
    after: NO_TOKEN,
    current: isCurrent(options),
  };
  if (options?.minVersion !== undefined) {
    const version = idText("minVersion", options.minVersion);
    if (!/^\d{1,20}$/.test(version) || BigInt(version) >= 2n ** 64n) {
      throw invalid("minVersion", "must be an unsigned integer of 64 bits");
    }
    item.minVersion = BigInt(version);
  }
  if (options?.after) {
    const { token } = options.after;
    if (!token || token.length > MAX_TOKEN_LENGTH) {
      throw invalid("after", "must be the freshness of an earlier read of this entry");
    }
    item.after = Buffer.from(token, "base64url");
  }
  return item;
}

const PAYERS = ["user", "account", "tenant"] as const;

/** Returns the settings in a pong, or undefined if the node has other rules than this package. */
export function toTerms(pong: SessionPong): Terms | undefined {
  const { rules, activeStatuses, options, confirmNo } = pong;
  const payer = PAYERS[options?.payer ?? 0];
  if (rules !== SESSION_RULES || !payer) return undefined;
  return {
    active: new ActiveStatuses(activeStatuses),
    payer,
    freeUnpriced: options?.freeUnpriced ?? false,
    plan: options?.plan ?? false,
    exceptions: options?.exceptions ?? false,
    unlimited: options?.unlimited ?? false,
    confirmNo,
  };
}
