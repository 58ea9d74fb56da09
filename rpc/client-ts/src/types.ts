// The public types import nothing, so they compile without @types/node.

/** The name of a tenant, user, or other item. A number must be a safe integer. */
export type Id = string | number | bigint;

/** The settings of a client. Only `nodes` is required. */
export interface ClientOptions {
  /** URLs of nodes or of a load balancer, such as "https://tenantry:7070". */
  nodes: readonly string[];
  /**
   * The bearer token. A function runs for each call, so it should cache a token that takes time to
   * get. Different tokens never share copies.
   */
  token?: string | (() => string | undefined | Promise<string | undefined>) | undefined;
  /** Settings for https, such as an own authority (`ca`) or a client certificate. */
  tls?: TlsOptions | undefined;
  /** Keeps copies in this process, and decides from them. Default: no copies. */
  nearCache?: {
    /** Names, prefixes such as "eu-*", or "*". Letter case does not matter. */
    tenants: readonly Id[];
    /**
     * The bound of the copies' estimated memory. A user, a role, a cost, or a balance takes about
     * 300 bytes. If the copies in use do not fit, the tenants with the fewest calls lose theirs,
     * and the log names {@link Stats.neededBytes} once. Default: 64 MiB.
     */
    bytes?: number;
  };
  /** Asks the owners of a tenant, even if `nodes` does not name them. Default: true. */
  route?: boolean;
  /** The limit of one call, with all its attempts. Default: 5,000. */
  timeoutMs?: number;
  /** Gets a line when the client has to take a slower way. Default: the console. */
  logger?: Logger;
  /**
   * Gets the final outcome of each decision about a user, and of each operation of a batch. It runs
   * before the call returns, and nothing waits for its promise. It may keep or change the record.
   * A failure goes to the logger, at most once in 10 s, and changes no answer.
   */
  onDecision?: OnDecision | undefined;
}

export type OnDecision = (record: DecisionRecord) => unknown;

/** Has the members of a line in a node's log of decisions. */
export interface DecisionRecord {
  /** In UTC, such as "2027-01-05T10:00:00.123Z". */
  time: string;
  tenant: string;
  user: string;
  operation: string;
  outcome: "yes" | "no" | "error";
  /** The role that permits a yes. */
  role?: string;
  /** The distinct codes of a no, or the reason of an error. */
  reasons?: string[];
  /** The user's roles, for a no. */
  roles?: string[];
  quantity?: string;
  cost?: string;
  current?: true;
  freshness?: Freshness["state"];
  via: "library";
  /** The node that has sent the answer or its inputs. */
  node?: string;
  trace_id?: string;
  /** No node has answered with this outcome, so the record is missing from the nodes' logs. */
  local?: true;
}

/** These have the meaning that they have in `tls.connect` of Node.js. */
export interface TlsOptions {
  /** The authorities to trust. An intermediate one needs Node.js 20.18, 22.9, or newer. */
  ca?: string | Uint8Array | (string | Uint8Array)[] | undefined;
  cert?: string | Uint8Array | undefined;
  key?: string | Uint8Array | undefined;
  pfx?: string | Uint8Array | undefined;
  passphrase?: string | undefined;
  /** The name that certificates must have. Default: the host of the URL. */
  servername?: string | undefined;
}

export interface Logger {
  warn(message: string): void;
}

export interface CallOptions {
  /** Replaces the timeout of the client. */
  timeoutMs?: number;
  /** Ends the call with the reason of the signal. */
  signal?: AbortSignal;
  /** The W3C trace context. The trace continues in the nodes and at the origin. */
  traceparent?: string;
}

export interface CurrentOptions {
  /**
   * Shows every change before the call: each event that the bus has acknowledged, and each COMMIT
   * to a kind with tables. A node answers, usually without reading the origin. The answer is never
   * stale: in its place, the call rejects.
   */
  current?: boolean;
}

export interface AgeOptions extends CallOptions, CurrentOptions {
  /** Limits the time since each entry was verified, and uses no copy. 0 reads the origin. */
  maxAgeMs?: number;
}

export interface ReadOptions extends AgeOptions {
  /** Excludes lower versions, and uses no copy. */
  minVersion?: Id;
  /** Excludes values older than an earlier read of the same entry, and uses no copy. */
  after?: Freshness;
}

export interface StaleOptions {
  /** Accepts a stale yes up to this age. Default: a stale yes rejects with the reason "stale". */
  acceptStaleMs?: number;
}

/** A decimal number above 0. A string keeps all its digits. */
export type Quantity = number | string | bigint;

export interface CostOptions extends AgeOptions, StaleOptions {
  /** Multiplies the cost exactly. If the property is there, it must not be undefined. */
  quantity?: Quantity;
}

export interface DecisionOptions extends CostOptions {
  /** Checks only the status, the roles, and the plan. */
  skipCredits?: boolean;
}

export interface AllowedOptions extends DecisionOptions {}

/** The key of the balance that pays: the user, the account in the user's status, or the tenant. */
export type Payer = "user" | "account" | "tenant";

/** Says how current an answer is. A decision has the worst freshness of its inputs. */
export interface Freshness {
  state: "fresh" | "provisional" | "stale";
  /** "near" means that the answer waited for no request. */
  source: "near" | "memory" | "event" | "peer" | "origin";
  /** The time since the value was last verified. */
  ageMs: number;
  node: string;
  /** The version at the origin, in decimal digits. A decision has no version. */
  version?: string;
  /** Identifies the state of an entry for {@link ReadOptions.after}. */
  token?: string;
  /** The node says that the answer is current. */
  current?: true;
}

export interface Answer<T> {
  value: T;
  freshness: Freshness;
}

export interface Document<T = unknown> extends Answer<T> {
  /**
   * The text of the value. In `value`, an integer beyond ±(2^53 - 1) is a string with all digits.
   * Long fractions are exact only here.
   */
  json: string;
}

export interface Item {
  kind: string;
  key: Id;
}

export interface UserStatus {
  status: string;
  roles: string[];
}

/** The reasons for a no. A newer node may send others. */
export type ReasonCode =
  | "user_unknown"
  | "user_inactive"
  | "operation_not_permitted"
  | "role_unknown"
  | "not_in_plan"
  | "operation_not_configured"
  | "balance_unknown"
  | "credits_insufficient";

export interface Reason {
  code: ReasonCode;
  /** For people. */
  text: string;
}

/** A yes or a no. Like each object, it is truthy: test `allowed`. */
export interface Decision {
  allowed: boolean;
  /** Every reason for a no. */
  reasons: Reason[];
  /** The cost with the digits of the origin, if the decision read one. With a quantity, the total. */
  cost: string | undefined;
  /** The payer's credits with the digits of the origin, if the decision read them. */
  available: string | undefined;
  /** The first of the user's roles that permits a yes. */
  role?: string;
  /** The roles of the user, for a no. */
  roles?: string[];
  freshness: Freshness;
}

export interface OperationDecision extends Decision {
  operation: string;
}

export interface WatchOptions {
  /** Default: all kinds. */
  kinds?: readonly string[];
  /** Leaves out the values. */
  keysOnly?: boolean;
  /** Continues after this position of an earlier watch. */
  from?: string;
  /** Also yields proofs, about one each second. */
  proofs?: boolean;
  /** Ends the watch with the reason of the signal. */
  signal?: AbortSignal;
}

/**
 * A message of a watch. After a reset, any entry may have changed unnoticed. A proof says that the
 * watch has had each change up to `ageMs` ago.
 */
export type WatchEvent = { position: string } & (
  | Change
  | ({ type: "reset" } & NoChange)
  | ({ type: "proof"; ageMs: number } & NoChange)
);

type NoChange = { [K in Exclude<keyof Change, "type">]?: undefined };

export interface Change {
  type: "change";
  kind: string;
  key: string;
  /** With "invalidated", the node does not send the new value: read it. */
  effect: "set" | "invalidated" | "removed" | "confirmed";
  /** As in a {@link Document}. */
  value?: unknown;
  json?: string;
  freshness?: Freshness;
}

/** The counters since the client's start, and its present size. */
export interface Stats {
  /** Reads that a copy answered. */
  hits: number;
  /** Reads that waited for a node. */
  misses: number;
  /** Decisions that waited for no request. */
  localDecisions: number;
  /** Decisions that waited for a node. */
  remoteDecisions: number;
  sessionReads: number;
  unaryCalls: number;
  /** Attempts that got no answer from their node, or no good one. */
  failovers: number;
  /** Copies that a node deleted or replaced. */
  drops: number;
  /** Copies that made room for others. */
  evictions: number;
  copies: number;
  bytes: number;
  /**
   * Estimates a `nearCache.bytes` that would hold all copies in use. It is 0 unless the same copies
   * were evicted again and again in the last 10 to 20 minutes.
   */
  neededBytes: number;
  sessions: number;
}
