import { setMaxListeners } from "node:events";
import { performance } from "node:perf_hooks";
import type { Backend, Key, OnDemandKind, PassOptions } from "./backend.js";
import { type Call, Calls } from "./calls.js";
import { hasYes, Unconfirmed } from "./confirm.js";
import { isCurrent } from "./current.js";
import type { Entry } from "./entry.js";
import { TenantryError } from "./errors.js";
import { type Send, unary } from "./failover.js";
import { checkKey, checkName } from "./names.js";
import { ignoresCurrent } from "./oldnode.js";
import { decideFromReads, readInSession } from "./reads.js";
import * as requests from "./requests.js";
import { decideAtNodes, improveReads, Trip } from "./retry.js";
import { Router } from "./router.js";
import { Routers } from "./routers.js";
import {
  allows,
  decide,
  decideAll,
  type Inputs,
  type Question,
  RULES,
  type Terms,
} from "./rules.js";
import type { Settings } from "./settings.js";
import { refuseStale } from "./stale.js";
import type {
  AgeOptions,
  CallOptions,
  CostOptions,
  Decision,
  ReadOptions,
  Stats,
  WatchOptions,
} from "./types.js";
import { countOpen } from "./unclosed.js";
import { watch } from "./watch.js";
import { toItem } from "./wire.js";

type Target = Key & { tenant: string };

/** A router, which may still wait for the token function. */
type Pending = Router | Promise<Router>;

function isBounded(options: ReadOptions | undefined): boolean {
  if (isCurrent(options)) return true;
  return options?.maxAgeMs !== undefined || options?.minVersion !== undefined || !!options?.after;
}

/** Returns the copies that may answer a question now. */
function nearInputs(router: Pending, q: Question, options?: AgeOptions): Inputs | undefined {
  if (!(router instanceof Router) || isBounded(options)) return undefined;
  return router.tenants.get(q.tenant)?.inputs();
}

/** Reports whether an answer of this process stands without a node. */
function isFinal(allowed: boolean, terms: Terms): boolean {
  return allowed || !terms.confirmNo;
}

function orThrow<T>(result: T | TenantryError): T {
  if (result instanceof TenantryError) throw result;
  return result;
}

/** Answers from a cluster by the fastest way that works: a copy, a session, or a unary call. */
export class Remote implements Backend {
  readonly #routers: Routers;
  readonly #stats: Stats;
  readonly #calls: Calls;
  readonly #closing = new AbortController();

  constructor(private readonly settings: Settings) {
    this.#routers = new Routers(settings);
    this.#stats = this.#routers.shared.stats;
    this.#calls = new Calls(settings.timeoutMs);
    setMaxListeners(0, this.#closing.signal); // one for each watch
    countOpen(settings, this.#closing.signal);
  }

  read(tenant: string, kind: string, key: string, options?: ReadOptions): Entry | Promise<Entry> {
    options?.signal?.throwIfAborted();
    const router = this.#routers.current();
    const target = { tenant, kind, key };
    const entry = router instanceof Router && this.#readCopy(router, target, options);
    return entry || this.#calls.run(options, (call) => this.#read(router, call, target, options));
  }

  decide(q: Question, options?: AgeOptions): Decision | Promise<Decision> {
    const router = this.#admit(q, options);
    return this.#decideInFull(router, nearInputs(router, q, options), q, options);
  }

  allows(q: Question, options?: AgeOptions): boolean | Decision | Promise<Decision> {
    const router = this.#admit(q, options);
    const inputs = nearInputs(router, q, options);
    const allowed = inputs && allows(q, inputs);
    if (inputs && allowed !== undefined && isFinal(allowed, inputs.terms)) {
      this.#stats.localDecisions++;
      return allowed;
    }
    return this.#decideInFull(router, inputs, q, options);
  }

  decideMany(q: Question, operations: string[], options?: AgeOptions): Promise<Decision[]> {
    for (const operation of operations) checkKey("operations", operation);
    checkName("tenant", q.tenant);
    checkKey("userId", q.user);
    return this.#calls
      .run(options, (call) => this.#decideMany(call, q, operations, options))
      .then((first) => {
        if (!(first instanceof Unconfirmed)) return first;
        const ask = requests.askMany(q, operations, undefined, RULES);
        return first.confirm(this.#calls, q, ask, options);
      });
  }

  terms(tenant: string, options?: CallOptions): Promise<Terms | undefined> {
    checkName("tenant", tenant);
    return this.#calls.run(options, async (call) => {
      const router = await this.#routers.current();
      const session = await router.route(call, tenant);
      return session?.terms;
    });
  }

  readMany(tenant: string, keys: Key[], options?: AgeOptions) {
    checkName("tenant", tenant);
    return this.#calls.run(options, async (call) => {
      const items = keys.map(({ kind, key }) => toItem(kind, key, options));
      const trip = new Trip(await this.#routers.current(), call, tenant);
      trip.byHttp = true;
      return improveReads(trip, items, await trip.first(requests.readMany(tenant, items)));
    });
  }

  pass(tenant: string, kind: OnDemandKind, path: string, options?: PassOptions) {
    return this.#unary(tenant, options, requests.pass(tenant, kind, path, options?.query));
  }

  watch(tenant: string, options: WatchOptions) {
    return watch(tenant, options, this.#closing.signal, (send, signal) =>
      this.#unary(tenant, { signal }, send),
    );
  }

  stats(): Stats {
    return this.#routers.stats();
  }

  close(): void {
    this.#closing.abort();
    this.#calls.close();
    this.#routers.close();
  }

  #readCopy(router: Router, { tenant, kind, key }: Target, options?: ReadOptions) {
    const entry = !isBounded(options) && router.tenants.get(tenant)?.answer(kind, key);
    if (entry) this.#stats.hits++;
    return entry;
  }

  async #read(pending: Pending, call: Call, target: Target, options?: ReadOptions) {
    const router = pending instanceof Router ? pending : await pending;
    const copy = router !== pending && this.#readCopy(router, target, options);
    if (copy) return copy;
    const { tenant, kind, key } = target;
    checkName("tenant", tenant);
    const mode = this.#keeps(tenant) ? (isBounded(options) ? "bounded" : "near") : "plain";
    this.#stats.misses++;
    const item = toItem(kind, key, options);
    const trip = new Trip(router, call, tenant);
    let first = await readInSession(trip, item, mode);
    // A unary call refuses an answer that is not current, and asks other nodes.
    if (!first || ignoresCurrent(item, first)) {
      trip.byHttp = true;
      first = await trip.first(requests.readOne(tenant, item));
    }
    const [result] = await improveReads(trip, [item], [first]);
    return orThrow(result) as Entry;
  }

  /** Checks a question as far as copies need it, and returns the router for the caller's token. */
  #admit(q: Question, options?: AgeOptions): Pending {
    options?.signal?.throwIfAborted();
    // A copy proves that its names are valid, but these two may need no copy.
    if (q.type === "permit") checkKey("operation", q.operation);
    if (q.type === "afford") checkKey("userId", q.user);
    return this.#routers.current();
  }

  #decideInFull(router: Pending, inputs: Inputs | undefined, q: Question, options?: AgeOptions) {
    const near =
      router instanceof Router && inputs && this.#decideFromCopies(router, inputs, q, options);
    if (near) return this.#confirm(near, q, options);
    return this.#calls
      .run(options, (call) => this.#decide(router, call, q, options))
      .then((first) => this.#confirm(first, q, options));
  }

  #decideFromCopies(
    router: Router,
    inputs: Inputs,
    q: Question,
    options?: AgeOptions,
    call?: Call,
  ) {
    const decision = decide(q, inputs);
    if (!decision) return undefined;
    if (isFinal(decision.allowed, inputs.terms)) {
      this.#stats.localDecisions++;
      return decision;
    }
    this.#stats.remoteDecisions++;
    const timeoutMs = options?.timeoutMs ?? this.settings.timeoutMs;
    return new Unconfirmed([decision], router, call?.deadline ?? performance.now() + timeoutMs);
  }

  async #decide(pending: Pending, call: Call, q: Question, options?: AgeOptions) {
    const router = pending instanceof Router ? pending : await pending;
    const inputs = router !== pending && nearInputs(router, q, options);
    const near = inputs && this.#decideFromCopies(router, inputs, q, options, call);
    if (near) return near;
    checkName("tenant", q.tenant);
    checkKey("operation", q.operation);
    if (q.type !== "price") checkKey("userId", q.user);
    this.#stats.remoteDecisions++;
    const own = await this.#decideFromReads(router, call, q, [q.operation], options);
    if (own) {
      const decision = own.decisions[0] as Decision;
      if (isFinal(decision.allowed, own.terms)) return decision;
      return new Unconfirmed([decision], router, call.deadline);
    }
    const ask = requests.asBatch(requests.ask(q, options));
    const [decision] = await this.#askNodes(router, call, q, options, ask);
    return decision as Decision;
  }

  async #decideMany(call: Call, q: Question, operations: string[], options?: AgeOptions) {
    const router = await this.#routers.current();
    const inputs = nearInputs(router, q, options);
    const near = inputs && decideAll(q, operations, inputs);
    const isLocal = near && isFinal(hasYes(near), inputs.terms);
    this.#stats[isLocal ? "localDecisions" : "remoteDecisions"] += operations.length;
    const own = near
      ? { decisions: near, terms: inputs.terms }
      : await this.#decideFromReads(router, call, q, operations, options);
    if (!own) {
      return this.#askNodes(router, call, q, options, requests.askMany(q, operations, options));
    }
    if (isFinal(hasYes(own.decisions), own.terms)) return own.decisions;
    return new Unconfirmed(own.decisions, router, call.deadline);
  }

  /** Lets a node decide. If this process has tried, the question follows its reads. */
  async #askNodes(
    router: Router,
    call: Call,
    q: Question,
    options: CostOptions | undefined,
    ask: requests.Ask<Decision[]>,
  ): Promise<Decision[]> {
    q.atNode = true;
    const inSession = this.#usesCopies(q, options);
    const decisions = await decideAtNodes(new Trip(router, call, q.tenant), ask, inSession);
    refuseStale(q, decisions, options);
    return decisions;
  }

  /** Runs after the call that found the no, so that its end cannot turn the no into an error. */
  #confirm(first: Decision | Unconfirmed, q: Question, options?: AgeOptions) {
    if (!(first instanceof Unconfirmed)) return first;
    const ask = requests.asBatch(requests.ask(q, undefined, RULES));
    return first.confirm(this.#calls, q, ask, options).then(([final]) => final as Decision);
  }

  #decideFromReads(router: Router, call: Call, q: Question, operations: string[], o?: AgeOptions) {
    return this.#usesCopies(q, o) ? decideFromReads(router, call, q, operations) : undefined;
  }

  #usesCopies(q: Question, options: AgeOptions | undefined): boolean {
    return !isBounded(options) && this.#keeps(q.tenant);
  }

  #unary<T>(tenant: string, options: CallOptions | undefined, send: Send<T>): Promise<T> {
    checkName("tenant", tenant);
    return this.#calls.run(options, async (call) =>
      unary(await this.#routers.current(), call, tenant, send),
    );
  }

  #keeps(tenant: string): boolean {
    return this.settings.nearTenants.covers(tenant.toLowerCase());
  }
}
