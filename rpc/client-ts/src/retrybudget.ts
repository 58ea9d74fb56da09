import { performance } from "node:perf_hooks";

// A budget allows this many useless retries: at once, and then in each second.
const BURST = 100;
const PER_SECOND = 20;

/**
 * Limits the retries that bring no better answer. So if one node is cut off, all its callers ask
 * another. If the origin is down for all, the load hardly grows.
 */
export class RetryBudget {
  #left: number;
  #filled = performance.now();

  constructor(
    private readonly burst = BURST,
    private readonly perSecond = PER_SECOND,
  ) {
    this.#left = burst;
  }

  allows(): boolean {
    const now = performance.now();
    this.#left = Math.min(this.burst, this.#left + ((now - this.#filled) / 1000) * this.perSecond);
    this.#filled = now;
    return this.#left >= 1;
  }

  waste(): void {
    this.#left = Math.max(0, this.#left - 1);
  }
}
