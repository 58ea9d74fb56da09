import { performance } from "node:perf_hooks";
import { newStats } from "./backend.js";
import { Budget } from "./budget.js";
import { Cluster } from "./cluster.js";
import { closed, unavailable } from "./errors.js";
import { OverloadBudget } from "./overload.js";
import { RetryBudget } from "./retrybudget.js";
import { Router, type Shared } from "./router.js";
import { TICK_MS } from "./session.js";
import type { Settings } from "./settings.js";
import type { Stats } from "./types.js";
import { Warnings } from "./warnings.js";

const MAX_TOKENS = 4;
/** A token without calls for this long gives its place to a new one. */
const YIELD_TICKS = 2000 / TICK_MS;
/** A token without calls for this long loses its sessions, unless it is the last one. */
const RETIRE_TICKS = 60_000 / TICK_MS;

/** Keeps a router for each recent token, and runs the client's only periodic timer. */
export class Routers {
  readonly shared: Shared;
  readonly #byToken = new Map<string, Router>();
  #timer: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(private readonly settings: Settings) {
    const stats = newStats();
    const warnings = new Warnings(settings.logger);
    const overloads = new OverloadBudget();
    const cluster = new Cluster(settings, warnings, overloads, () => {
      for (const router of this.#byToken.values()) router.ringChanged();
    });
    const budget = new Budget(settings.nearBytes, stats, settings.logger);
    this.shared = { stats, warnings, cluster, budget, overloads, retries: new RetryBudget() };
  }

  /** Returns the router for the caller's token. */
  current(): Router | Promise<Router> {
    if (this.#closed) throw closed();
    const source = this.settings.token;
    let token: string | undefined | Promise<string | undefined>;
    try {
      token = typeof source === "function" ? source() : source;
    } catch (cause) {
      noToken(cause);
    }
    if (typeof token === "string" || !token) return this.#find(token || "");
    const router = Promise.resolve(token).then((text) => this.#find(text || ""), noToken);
    router.catch(() => {}); // the call may end before it waits for this
    return router;
  }

  stats(): Stats {
    const sessions = [...this.#byToken.values()].flatMap((router) => router.sessions).length;
    return { ...this.shared.stats, sessions };
  }

  close(): void {
    this.#closed = true;
    clearInterval(this.#timer);
    this.#retire(0, 0);
    this.shared.cluster.close();
  }

  #find(token: string): Router {
    const router = this.#byToken.get(token) ?? this.#create(token);
    router.idle = 0;
    return router;
  }

  #create(token: string): Router {
    if (this.#closed) throw closed();
    if (typeof token !== "string" || /[^!-~]/.test(token.trim())) {
      throw unavailable("token", 'the token must be a string of visible ASCII, without "Bearer "');
    }
    this.#retire(YIELD_TICKS, MAX_TOKENS - 1);
    const hasRoom = this.#byToken.size < MAX_TOKENS;
    const router = new Router(token.trim(), this.shared, hasRoom);
    if (hasRoom) {
      this.#byToken.set(token, router);
      this.#timer ??= setInterval(() => this.#tick(), TICK_MS).unref();
    } else {
      const problem = `only ${MAX_TOKENS} tokens get sessions, so calls with others are slower`;
      this.shared.warnings.warn("tokens", undefined, `${problem}; reuse tokens`);
    }
    return router;
  }

  #tick(): void {
    for (const router of this.#byToken.values()) router.tick();
    this.#retire(RETIRE_TICKS, 1);
    this.shared.budget.sweep(performance.now());
  }

  #retire(idleTicks: number, keep: number): void {
    for (const [token, router] of this.#byToken) {
      if (this.#byToken.size <= keep || router.idle < idleTicks) continue;
      this.#byToken.delete(token);
      router.close();
    }
  }
}

function noToken(cause: unknown): never {
  throw unavailable("token", `the token function failed: ${cause}`, cause);
}
