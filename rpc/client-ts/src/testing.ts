/** A client for the tests of applications. It needs no node, and decides by the real rules. */

import { EventEmitter, on } from "node:events";
import { type Backend, type Key, newStats } from "./backend.js";
import { Client } from "./client.js";
import { isCurrent } from "./current.js";
import { parseValue } from "./documents.js";
import type { Entry } from "./entry.js";
import { closed, invalid, TenantryError, unavailable } from "./errors.js";
import { checkKey, checkName, idText } from "./names.js";
import { ActiveStatuses, absent, decideAll, type Question, type Terms } from "./rules.js";
import { checkOnDecision, checkOptions } from "./settings.js";
import { refuseStale } from "./stale.js";
import type {
  AgeOptions,
  CostOptions,
  Decision,
  Freshness,
  Id,
  OnDecision,
  Payer,
  Stats,
  WatchEvent,
  WatchOptions,
} from "./types.js";

export type Preset = "crm" | "crm-events" | "crm-live" | "saas" | "postgres";

export interface FakeOptions {
  /**
   * The `kinds.preset` of your nodes. With "saas", all tenants need a plan. With "postgres", they
   * do once one has a plan. Default: the rules of "crm", plus unlimited balances.
   */
  preset?: Preset | undefined;
  /** Works as in `createClient`. Each record is local. */
  onDecision?: OnDecision | undefined;
}

const CRM: Terms = {
  active: new ActiveStatuses(["active"]),
  payer: "user",
  freeUnpriced: false,
  plan: false,
  exceptions: true,
  unlimited: false,
};
const NO_PRESET: Terms = { ...CRM, unlimited: true };
const SAAS: Terms = { ...NO_PRESET, payer: "account", freeUnpriced: true };
const PRESETS: Record<Preset, Terms> = {
  crm: CRM,
  "crm-events": CRM,
  "crm-live": CRM,
  saas: { ...SAAS, plan: true },
  postgres: { ...SAAS, payer: "tenant" },
};

/** The section `decisions` of a node's configuration. */
export interface Decisions {
  payer?: Payer;
  unpriced?: "deny" | "free";
  plan?: boolean;
}

/** A client whose data the test sets. Only the status "active" may run operations. */
export class FakeClient extends Client {
  readonly #memory: Memory;

  constructor(options: FakeOptions = {}) {
    checkOptions(options, ["preset", "onDecision"]);
    const { preset } = options;
    if (preset !== undefined && !Object.hasOwn(PRESETS, preset)) {
      throw invalid("preset", `must be one of ${Object.keys(PRESETS).join(", ")}`);
    }
    const memory = new Memory(preset);
    super(memory, { warn() {} }, checkOnDecision(options.onDecision));
    this.#memory = memory;
  }

  /** Sets an entry of any kind, in the form that a node serves. Undefined removes it. */
  set(tenant: Id, kind: string, key: Id, value: unknown): this {
    this.#memory.set(idText("tenant", tenant), kind, idText("key", key), value);
    return this;
  }

  /** Sets the section `decisions` of a node's configuration. The preset has the defaults. */
  setDecisions(decisions: Decisions): this {
    this.#memory.decisions = { ...decisions };
    return this;
  }

  /**
   * Sets the status (default: "active"), the roles, and the own credits of a user. Without a
   * preset, the credits default to 0. If an account or the tenant pays, use {@link setBalance}.
   */
  setUser(
    tenant: Id,
    userId: Id,
    user: { status?: string; roles: Id[]; account?: Id; credits?: number | string },
  ): this {
    const { status = "active", roles } = user;
    const account = user.account?.toString();
    this.set(tenant, "user-status", userId, { status, roles: roles.map(String), account });
    // A default for the user 1 would empty the balance of the tenant 1.
    if (user.credits === undefined && this.#memory.preset) return this;
    return this.setBalance(tenant, userId, user.credits ?? 0);
  }

  /** Sets the credits of a payer: a user, an account, or the tenant. */
  setBalance(tenant: Id, payer: Id, credits: number | string | "unlimited"): this {
    const unlimited = credits === "unlimited" || undefined;
    const availableCredits = unlimited ? 0 : credits;
    return this.set(tenant, "credit-balance", payer, { availableCredits, unlimited });
  }

  setRole(tenant: Id, roleId: Id, permissions: string[], except?: string[] | number): this {
    return this.set(tenant, "role", roleId, grant(permissions, except));
  }

  /** Sets a tenant's plan. It counts with "saas", "postgres", or `setDecisions({ plan: true })`. */
  setPlan(tenant: Id, permissions: string[], except?: string[] | number): this {
    return this.set(tenant, "plan", tenant, grant(permissions, except));
  }

  setCost(tenant: Id, operation: Id, cost: number | string): this {
    return this.set(tenant, "credit-config", operation, { cost });
  }

  /**
   * Sets the freshness of all answers. With "unavailable", all calls fail. With "stale", current
   * ones do, and each yes without `acceptStaleMs`.
   */
  setState(state: Freshness["state"] | "unavailable", ageMs = 0): this {
    this.#memory.state = state;
    this.#memory.ageMs = ageMs;
    return this;
  }
}

class Memory implements Backend {
  state: Freshness["state"] | "unavailable" | "closed" = "fresh";
  ageMs = 0;
  decisions: Decisions = {};
  #hasPlans = false;
  readonly #values = new Map<string, string | undefined>();
  readonly #changes = new EventEmitter().setMaxListeners(0);
  readonly #stats = newStats();

  constructor(readonly preset: Preset | undefined) {}

  set(tenant: string, kind: string, key: string, value: unknown): void {
    const json = JSON.stringify(value);
    this.#values.set(nameOf(tenant, kind, key), json);
    if (kind === "plan") this.#hasPlans = true;
    const effect = value === undefined ? "removed" : "set";
    this.#changes.emit(
      "change",
      tenant,
      { type: "change", kind, key, effect, position: "" },
      { value: json && parseValue(json), json },
    );
  }

  read(tenant: string, kind: string, key: string, options?: AgeOptions): Entry {
    const freshness = this.#freshness(options);
    this.#stats.hits++;
    return { json: this.#values.get(nameOf(tenant, kind, key)), freshness };
  }

  async readMany(tenant: string, keys: Key[], options?: AgeOptions) {
    this.#freshness();
    if (isCurrent(options) && this.state === "stale") return keys.map(notCurrent);
    return keys.map(({ kind, key }) => this.read(tenant, kind, key, options));
  }

  async pass(tenant: string, kind: string, path: string): Promise<string> {
    const { json } = this.read(tenant, kind, path);
    if (json === undefined) throw new TenantryError("not_found", absent(kind, path));
    return json;
  }

  async decide(q: Question, options?: AgeOptions): Promise<Decision> {
    checkKey("operation", q.operation);
    const [decision] = await this.decideMany(q, [q.operation], options);
    return decision as Decision;
  }

  async decideMany(q: Question, operations: string[], options?: CostOptions): Promise<Decision[]> {
    for (const operation of operations) checkKey("operations", operation);
    const decisions = decideAll(q, operations, {
      terms: this.terms(),
      final: true,
      freshness: this.#freshness(options),
      get: (kind, key) => ({ json: this.#values.get(nameOf(q.tenant, kind, key)) }),
    });
    if (!decisions) throw unavailable("invalid_value", "an input does not fit the preset");
    this.#stats.localDecisions += decisions.length;
    refuseStale(q, decisions, options);
    return decisions;
  }

  async *watch(
    tenant: string,
    { kinds, keysOnly, signal }: WatchOptions,
  ): AsyncIterable<WatchEvent> {
    this.#freshness();
    for await (const [name, change, value] of on(this.#changes, "change", { signal })) {
      if (!change) return;
      if (name !== tenant || (kinds?.length && !kinds.includes(change.kind))) continue;
      yield keysOnly ? change : { ...change, ...value };
    }
  }

  stats(): Stats {
    return { ...this.#stats };
  }

  close(): void {
    this.state = "closed";
    this.#changes.emit("change");
  }

  terms(): Terms {
    const defaults = this.preset ? PRESETS[this.preset] : NO_PRESET;
    const { payer, unpriced, plan } = this.decisions;
    return {
      ...defaults,
      payer: payer ?? defaults.payer,
      freeUnpriced: unpriced ? unpriced === "free" : defaults.freeUnpriced,
      plan: plan ?? (this.preset === "postgres" ? this.#hasPlans : defaults.plan),
    };
  }

  /** Throws if there are no answers. */
  #freshness(options?: AgeOptions): Freshness {
    if (this.state === "closed") throw closed();
    if (this.state === "unavailable") throw unavailable("unreachable", "the fake is unavailable");
    const freshness = { state: this.state, ageMs: this.ageMs, node: "fake" };
    if (!isCurrent(options)) return { ...freshness, source: "near" };
    if (this.state === "stale") throw notCurrent();
    return { ...freshness, source: "memory", current: true };
  }
}

function nameOf(tenant: string, kind: string, key: string): string {
  checkName("tenant", tenant);
  checkName("kind", kind);
  checkKey("key", key);
  return `${tenant}/${kind}/${key}`;
}

/** Returns a role or a plan. It ignores the index that `forEach` passes in place of `except`. */
function grant(permissions: string[], except: string[] | number | undefined) {
  return typeof except === "number" ? { permissions } : { permissions, except };
}

function notCurrent(): TenantryError {
  const message = "the node has no current answer, because the origin fails or is behind; retry";
  return unavailable("stale", message);
}
