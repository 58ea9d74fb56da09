import { performance } from "node:perf_hooks";
import { type Client, createClient } from "./client.js";
import { isCurrent } from "./current.js";
import { hasCode, type TenantryError, unavailable } from "./errors.js";
import { checkName, idText } from "./names.js";
import { mayGrant } from "./stale.js";
import type { ClientOptions, CurrentOptions, Freshness, Id, StaleOptions } from "./types.js";

/** The tenant, and either the options of a new client or a client to share. */
export type ConsumerOptions = { tenantId: Id } & StaleOptions &
  CurrentOptions &
  (ClientOptions | { client: Client });

/**
 * The options of a method, or the index that `ids.map(method)` passes in their place. An index has
 * no effect. A union with `number` would break implementations that read `options?.current`.
 */
type OptionsOrIndex = CurrentOptions & Partial<Pick<number, "toFixed">>;

/**
 * Replaces a class that subscribes to the events of one tenant and keeps its data in maps. An
 * unknown item is false, null, or undefined. An exception means "not known", and never "no".
 */
export class SmartCRMConsumer {
  readonly tenantId: string;
  readonly client: Client;
  /** A hit waited for no request. The mean time is in milliseconds. */
  readonly cacheStats = {
    criticalHits: 0,
    criticalMisses: 0,
    referenceHits: 0,
    referenceMisses: 0,
    avgResponseTime: 0,
  };
  /** True from a successful {@link initialize} until {@link close}. */
  isConnected = false;
  readonly #stale: StaleOptions;
  readonly #current: boolean;
  readonly #ownsClient: boolean;
  #calls = 0;

  constructor(options: ConsumerOptions) {
    this.tenantId = idText("tenantId", options?.tenantId);
    checkName("tenantId", this.tenantId);
    const { tenantId, acceptStaleMs, current, client, ...rest } = { client: undefined, ...options };
    this.#stale = { acceptStaleMs };
    this.#current = isCurrent({ current });
    this.#ownsClient = !client;
    this.client =
      client ?? createClient({ nearCache: { tenants: [tenantId] }, ...(rest as ClientOptions) });
  }

  /** Connects, and checks that the token may read the tenant. The other methods work without it. */
  async initialize(): Promise<void> {
    await this.client.batchGet(this.tenantId, []);
    this.isConnected = true;
  }

  /**
   * Returns false also for an unknown operation or balance. A cost of 0 needs no balance, and waits
   * for none. It rejects for a stale yes.
   */
  async checkCredits(operationCode: Id, userId: Id, options?: OptionsOrIndex): Promise<boolean> {
    const { current } = this.#bounds(options);
    const bounds = { userId, current, skipBalanceIfFree: true, ...this.#stale };
    const asked = this.client.checkCredits(this.tenantId, operationCode, bounds);
    const decision = await this.#count("critical", asked);
    return decision?.allowed ?? false;
  }

  /** Returns the cost for display. The client's method of this name has the exact digits. */
  async getCreditCost(operationCode: Id, options?: OptionsOrIndex): Promise<number | undefined> {
    const asked = this.client.getCreditCost(this.tenantId, operationCode, this.#bounds(options));
    const cost = await this.#count("critical", asked);
    return cost && Number(cost.value);
  }

  /** Returns the balance that pays for the user, for display. An unlimited one is Infinity. */
  async getUserCredits(userId: Id, options?: OptionsOrIndex): Promise<number | undefined> {
    const asked = this.client.getUserCredits(this.tenantId, userId, this.#bounds(options));
    const credits = await this.#count("critical", asked);
    return credits && Number(credits.value);
  }

  /** It rejects for a stale role, because a plain list cannot say that it is stale. */
  async getRolePermissions(roleId: Id, options?: OptionsOrIndex): Promise<string[] | null> {
    const asked = this.client.getRolePermissions(this.tenantId, roleId, this.#bounds(options));
    const role = await this.#count("critical", asked);
    if (!role) return null;
    if (mayGrant(role.freshness, this.#stale)) return role.value;
    const problem = `the role is stale and ${role.freshness.ageMs} ms old`;
    throw unavailable("stale", `${problem}; retry, or set acceptStaleMs`);
  }

  async getUserProfile<T = Record<string, unknown>>(
    userId: Id,
    options?: OptionsOrIndex,
  ): Promise<T | null> {
    const asked = this.client.getUserProfile<T>(this.tenantId, userId, this.#bounds(options));
    return (await this.#count("reference", asked))?.value ?? null;
  }

  async getHierarchy<T = Record<string, unknown>>(
    entityId: Id,
    options?: OptionsOrIndex,
  ): Promise<T | null> {
    const asked = this.client.getHierarchy<T>(this.tenantId, entityId, this.#bounds(options));
    return (await this.#count("reference", asked))?.value ?? null;
  }

  /** Closes the client, unless it came with the options. */
  async close(): Promise<void> {
    this.isConnected = false;
    if (this.#ownsClient) await this.client.close();
  }

  #bounds(options: CurrentOptions | undefined): CurrentOptions {
    return { current: isCurrent(options) || this.#current };
  }

  /** Counts a call. As in a map, an impossible key is only an unknown one. */
  async #count<T extends { freshness: Freshness }>(
    group: "critical" | "reference",
    asked: Promise<T>,
  ): Promise<T | undefined> {
    const began = performance.now();
    let freshness: Freshness | undefined;
    try {
      const answer = await asked;
      freshness = answer.freshness;
      return answer;
    } catch (error) {
      if (!hasCode(error, "not_found", "invalid_argument")) throw error;
      freshness = (error as TenantryError).freshness;
      return undefined;
    } finally {
      const stats = this.cacheStats;
      stats[`${group}${freshness?.source === "near" ? "Hits" : "Misses"}`]++;
      stats.avgResponseTime += (performance.now() - began - stats.avgResponseTime) / ++this.#calls;
    }
  }
}
