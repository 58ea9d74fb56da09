import type { Backend, Decider, OnDemandKind, PassOptions } from "./backend.js";
import {
  parseAccount,
  parseBalance,
  parseCost,
  parsePermissions,
  parseStatus,
  parseValue,
  parseWallet,
} from "./documents.js";
import type { Entry } from "./entry.js";
import { invalid, TenantryError, unavailable } from "./errors.js";
import { checkKey, idText, quantityOf } from "./names.js";
import { Recorder } from "./recorder.js";
import { Remote } from "./remote.js";
import { absent, MAX_OPERATIONS, type Question } from "./rules.js";
import { checkOptions, toSettings } from "./settings.js";
import type {
  AgeOptions,
  AllowedOptions,
  Answer,
  ClientOptions,
  CostOptions,
  Decision,
  DecisionOptions,
  Document,
  Freshness,
  Id,
  Item,
  Logger,
  OnDecision,
  OperationDecision,
  ReadOptions,
  StaleOptions,
  Stats,
  UserStatus,
  WatchEvent,
  WatchOptions,
} from "./types.js";

const CALL = ["timeoutMs", "signal", "traceparent"];
const AGE = ["maxAgeMs", "current", ...CALL];
const READ = [...AGE, "minVersion", "after"];
const PERMIT = [...AGE, "acceptStaleMs"];
const COST = ["quantity", ...PERMIT];
const CREDITS = ["userId", "skipBalanceIfFree", ...COST];
const MANY = ["skipCredits", ...COST];
const PASS = ["query", ...CALL];
const WATCH = ["kinds", "keysOnly", "from", "proofs", "signal"];

/**
 * Returns a client, which connects at its first call and keeps its connections until `close`. Use
 * one for the whole process. The log warns once if more than ten are open for the same nodes.
 */
export function createClient(options: ClientOptions): Client {
  const settings = toSettings(options);
  return new Client(new Remote(settings), settings.logger, settings.onDecision);
}

/**
 * Reads entries and decides. Methods reject with a {@link TenantryError}, which never means "no".
 * Each decision rejects for a stale yes, unless `acceptStaleMs` covers its age.
 * A client without open calls or watches does not keep the process alive.
 *
 * Create it with {@link createClient}. The class serves as a token for dependency injection:
 * `{ provide: Client, useFactory: () => createClient(options) }`.
 */
export class Client {
  readonly #backend: Backend;
  readonly #decider: Decider;

  constructor(
    backend: Backend,
    readonly logger: Logger,
    onDecision?: OnDecision,
  ) {
    if (typeof backend?.decide !== "function") throw invalid("new Client", "use createClient");
    this.#backend = backend;
    this.#decider = onDecision ? new Recorder(backend, onDecision, logger) : backend;
  }

  /**
   * Reports whether the user is active, has a role for the operation, and can afford it. This is
   * the method for an `if`. With `skipCredits`, it ignores credits.
   */
  async allowed(tenant: Id, operation: Id, userId: Id, options?: AllowedOptions): Promise<boolean> {
    checkOptions(options, MANY);
    const type = options?.skipCredits === true ? "permit" : "authorize";
    const q = this.#question(type, tenant, operation, userId, options);
    q.hidesBalance = true;
    const answer = this.#decider.allows?.(q, options) ?? this.#decider.decide(q, options);
    return typeof answer === "boolean" ? answer : (await answer).allowed;
  }

  /**
   * Decides like {@link allowed}, and also returns the reasons, the cost, and the freshness.
   *
   * **The result is an object, so `if (await client.authorize(…))` passes for a no.** Test its
   * property `allowed`, or call {@link allowed}.
   */
  async authorize(tenant: Id, operation: Id, userId: Id, options?: CostOptions): Promise<Decision> {
    if (options && Object.hasOwn(options, "skipCredits")) {
      throw invalid("skipCredits", "is not an option of authorize; call permits to skip credits");
    }
    checkOptions(options, COST);
    return this.#decider.decide(
      this.#question("authorize", tenant, operation, userId, options),
      options,
    );
  }

  /**
   * Decides like {@link authorize} for 1 to 200 operations, such as the buttons of a page. The
   * decisions are in the same order. Costs do not add up. If one has no answer, the call rejects.
   *
   * **Each decision is an object, also for a no.** Test its property `allowed`.
   */
  async authorizeMany(
    tenant: Id,
    operations: readonly Id[],
    userId: Id,
    options?: DecisionOptions,
  ): Promise<OperationDecision[]> {
    checkOptions(options, MANY);
    if (!Array.isArray(operations) || !operations.length || operations.length > MAX_OPERATIONS) {
      throw invalid("operations", `must be a list of 1 to ${MAX_OPERATIONS} operations`);
    }
    const names = Array.from(operations, (operation) => idText("operations", operation));
    const type = options?.skipCredits === true ? "permit" : "authorize";
    const q = this.#question(type, tenant, "", userId, options, names);
    const decisions = await this.#decider.decideMany(q, names, options);
    return decisions.map((decision, i) => ({ operation: names[i] as string, ...decision }));
  }

  /**
   * Decides like {@link authorize}, but needs neither a cost nor a balance.
   *
   * **The result is an object, so `if (await client.permits(…))` passes for a no.** Test its
   * property `allowed`, or call {@link allowed} with `skipCredits`.
   */
  async permits(
    tenant: Id,
    operation: Id,
    userId: Id,
    options?: AgeOptions & StaleOptions,
  ): Promise<Decision> {
    checkOptions(options, PERMIT);
    return this.#decider.decide(this.#question("permit", tenant, operation, userId), options);
  }

  /**
   * Returns the cost of an operation, and whether the user can afford it. Without the property
   * `userId`, it returns the cost with a no, `user_unknown`. A check reserves nothing. With
   * `skipBalanceIfFree`, a cost of 0 waits for no balance, so `available` may be missing.
   *
   * **The result is an object, so `if (await client.checkCredits(…))` passes for a no.** Test its
   * property `allowed`.
   */
  async checkCredits(
    tenant: Id,
    operation: Id,
    options: CostOptions & { userId?: Id; skipBalanceIfFree?: boolean } = {},
  ): Promise<Decision> {
    checkOptions(options, CREDITS);
    // An undefined user is a mistake, and no question for a price.
    if ("userId" in options) {
      const q = this.#question("afford", tenant, operation, options.userId, options);
      q.hidesBalance = options.skipBalanceIfFree === true;
      return this.#decider.decide(q, options);
    }
    const q = this.#question("price", tenant, operation, "", options);
    const price = await this.#decider.decide(q, options);
    if (!price.allowed) return price;
    const noUser = { code: "user_unknown", text: "the question names no user" } as const;
    return { ...price, allowed: false, reasons: [noUser] };
  }

  /** Reads an entry of any kind. Nothing checks the type T. A missing item is `not_found`. */
  async get<T = unknown>(
    tenant: Id,
    kind: string,
    key: Id,
    options?: ReadOptions,
  ): Promise<Document<T>> {
    checkOptions(options, READ);
    const name = idText("key", key);
    const entry = await this.#backend.read(idText("tenant", tenant), kind, name, options);
    const document = toDocument<T>(kind, name, entry);
    if (document instanceof TenantryError) throw document;
    return document;
  }

  /** Reads up to 1,000 entries in one request, without copies. Each read fails alone. */
  async batchGet<T = unknown>(
    tenant: Id,
    items: readonly Item[],
    options?: AgeOptions,
  ): Promise<(Document<T> | TenantryError)[]> {
    checkOptions(options, AGE);
    if (!Array.isArray(items)) throw invalid("items", "must be a list of { kind, key }");
    const keys = items.map(({ kind, key }) => ({ kind, key: idText("key", key) }));
    const entries = await this.#backend.readMany(idText("tenant", tenant), keys, options);
    return keys.map(({ kind, key }, i) =>
      toDocument<T>(kind, key, entries[i] as Entry | TenantryError),
    );
  }

  getUserStatus(tenant: Id, userId: Id, options?: ReadOptions): Promise<Answer<UserStatus>> {
    return this.#getAs(tenant, "user-status", userId, options, parseStatus);
  }

  getRolePermissions(tenant: Id, roleId: Id, options?: ReadOptions): Promise<Answer<string[]>> {
    return this.#getAs(tenant, "role", roleId, options, parsePermissions);
  }

  /** Returns the cost with the digits of the origin. */
  getCreditCost(tenant: Id, operation: Id, options?: ReadOptions): Promise<Answer<string>> {
    return this.#getAs(tenant, "credit-config", operation, options, (j) => parseCost(j)?.text);
  }

  /** Returns the credits of a payer, such as a user or an account, with the origin's digits. */
  getCreditBalance(tenant: Id, userId: Id, options?: ReadOptions): Promise<Answer<string>> {
    return this.#getAs(tenant, "credit-balance", userId, options, (j) => parseBalance(j)?.text);
  }

  /**
   * Returns the credits of the user's payer (`decisions.payer`), with the origin's digits. An
   * unlimited balance is "Infinity", and a missing one is `not_found`.
   */
  async getUserCredits(tenant: Id, userId: Id, options?: AgeOptions): Promise<Answer<string>> {
    checkOptions(options, AGE);
    // Without terms, only a node knows the payer. It names the balance for any operation.
    const q = this.#question("authorize", tenant, "getUserCredits", userId);
    checkKey("userId", q.user);
    const terms = await this.#backend.terms?.(q.tenant, options);
    if (!terms) {
      const asRead = { ...options, acceptStaleMs: Number.POSITIVE_INFINITY }; // it grants nothing
      const { available, freshness } = await this.#backend.decide(q, asRead);
      if (available === undefined) throw noPayer(q.user, freshness);
      return { value: available, freshness };
    }
    let payer = terms.payer === "tenant" ? q.tenant : q.user;
    if (terms.payer === "account") {
      const account = await this.#getAs(tenant, "user-status", userId, options, parseAccount);
      if (!account.value) throw noPayer(q.user, account.freshness);
      payer = account.value;
    }
    return this.#getAs(tenant, "credit-balance", payer, options, (json) => {
      const wallet = parseWallet(json);
      if (terms.unlimited && wallet?.unlimited === undefined) return undefined;
      return wallet?.unlimited && terms.unlimited ? "Infinity" : wallet?.text || undefined;
    });
  }

  getConfig<T = unknown>(tenant: Id, name: Id, options?: ReadOptions): Promise<Answer<T>> {
    const parse = (json: string) => parseValue<{ value?: T } | null>(json)?.value;
    return this.#getAs<T>(tenant, "config", name, options, parse);
  }

  getUserProfile<T = Record<string, unknown>>(tenant: Id, userId: Id, options?: ReadOptions) {
    return this.get<T>(tenant, "user", userId, options);
  }

  getHierarchy<T = Record<string, unknown>>(tenant: Id, entityId: Id, options?: ReadOptions) {
    return this.get<T>(tenant, "hierarchy", entityId, options);
  }

  /** Returns the origin's JSON for a path such as "leads/7". Nobody keeps it. */
  getHistory<T = unknown>(tenant: Id, path: Id, options?: PassOptions): Promise<T> {
    return this.#pass(tenant, "history", path, options);
  }

  /** Works like {@link getHistory}. */
  getAuditLog<T = unknown>(tenant: Id, path: Id, options?: PassOptions): Promise<T> {
    return this.#pass(tenant, "audit-log", path, options);
  }

  /**
   * Yields the changes of a tenant. It reconnects by itself, and yields a reset if it may have
   * missed a change. It throws if the first connection fails, or if a node refuses the request.
   */
  async *watch(tenant: Id, options: WatchOptions = {}): AsyncGenerator<WatchEvent, void> {
    checkOptions(options, WATCH);
    yield* this.#backend.watch(idText("tenant", tenant), options);
  }

  stats(): Stats {
    return this.#backend.stats();
  }

  /** Rejects each open call with the reason "closed", and ends all watches and connections. */
  async close(): Promise<void> {
    this.#backend.close();
  }

  #question(
    type: Question["type"],
    tenant: Id,
    operation: Id,
    user: Id | undefined,
    options?: CostOptions,
    batch?: string[],
  ): Question {
    const q: Question = {
      type,
      tenant: idText("tenant", tenant),
      operation: idText("operation", operation),
      user: idText("userId", user),
      quantity: undefined,
      hidesBalance: false,
      atNode: false,
    };
    try {
      // An undefined quantity must not get the yes of a single unit.
      if (options && "quantity" in options) q.quantity = quantityOf(options.quantity);
    } catch (error) {
      if (this.#decider instanceof Recorder) {
        this.#decider.reportError(q, batch ?? [q.operation], options, error);
      }
      throw error;
    }
    return q;
  }

  async #getAs<T>(
    tenant: Id,
    kind: string,
    key: Id,
    options: ReadOptions | undefined,
    parse: (json: string) => T | undefined,
  ): Promise<Answer<T>> {
    const { json, freshness } = await this.get(tenant, kind, key, options);
    const value = parse(json);
    if (value !== undefined) return { value, freshness };
    throw unavailable("invalid_value", `the origin's ${kind} "${key}" does not fit the preset`);
  }

  async #pass<T>(tenant: Id, kind: OnDemandKind, path: Id, options?: PassOptions): Promise<T> {
    checkOptions(options, PASS);
    const body = await this.#backend.pass(
      idText("tenant", tenant),
      kind,
      idText("path", path),
      options,
    );
    try {
      return parseValue<T>(body || "null");
    } catch (cause) {
      throw unavailable(
        "invalid_value",
        `the origin's ${kind} is not JSON; read it by REST`,
        cause,
      );
    }
  }
}

function noPayer(user: string, freshness: Freshness): TenantryError {
  const message = `no balance pays for the user ${JSON.stringify(user)}`;
  return new TenantryError("not_found", message, { reason: "absent", freshness });
}

function toDocument<T>(
  kind: string,
  key: string,
  entry: Entry | TenantryError,
): Document<T> | TenantryError {
  if (entry instanceof TenantryError) return entry;
  const { json, freshness } = entry;
  if (json !== undefined) return { value: parseValue<T>(json), json, freshness };
  return new TenantryError("not_found", absent(kind, key), { reason: "absent", freshness });
}
