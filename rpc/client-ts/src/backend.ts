import type { Entry } from "./entry.js";
import type { TenantryError } from "./errors.js";
import type { Question, Terms } from "./rules.js";
import type {
  AgeOptions,
  CallOptions,
  CostOptions,
  Decision,
  ReadOptions,
  Stats,
  WatchEvent,
  WatchOptions,
} from "./types.js";

/** The source of a client's answers: a cluster, or a fake. */
export interface Backend {
  read(tenant: string, kind: string, key: string, options?: ReadOptions): Entry | Promise<Entry>;
  readMany(tenant: string, keys: Key[], options?: AgeOptions): Promise<(Entry | TenantryError)[]>;
  /** Returns the body for an on-demand kind. */
  pass(tenant: string, kind: OnDemandKind, path: string, options?: PassOptions): Promise<string>;
  decide(question: Question, options?: CostOptions): Decision | Promise<Decision>;
  /** Works like `decide`, but may reduce a fresh decision to a boolean. */
  allows?(question: Question, options?: CostOptions): boolean | Decision | Promise<Decision>;
  decideMany(question: Question, operations: string[], options?: CostOptions): Promise<Decision[]>;
  /** Returns the settings of decisions, or undefined if no session tells them. */
  terms?(tenant: string, options?: CallOptions): Terms | Promise<Terms | undefined>;
  watch(tenant: string, options: WatchOptions): AsyncIterable<WatchEvent>;
  stats(): Stats;
  close(): void;
}

export type Decider = Pick<Backend, "decide" | "allows" | "decideMany">;

export interface Key {
  kind: string;
  key: string;
}

export type OnDemandKind = "history" | "audit-log";

export interface PassOptions extends CallOptions {
  /** The origin gets these parameters. */
  query?: Record<string, string> | URLSearchParams;
}

export function newStats(): Stats {
  return {
    hits: 0,
    misses: 0,
    localDecisions: 0,
    remoteDecisions: 0,
    sessionReads: 0,
    unaryCalls: 0,
    failovers: 0,
    drops: 0,
    evictions: 0,
    copies: 0,
    bytes: 0,
    neededBytes: 0,
    sessions: 0,
  };
}
