// A call may ask again after a failure. That is free at a node that keeps up, so a dead or frozen
// node costs no call. At an overloaded node, it needs the budget, so a peak grows by only a tenth.

import { performance } from "node:perf_hooks";

/** A node counts as overloaded for this time after the last sign. */
export const OVERLOAD_MS = 2000;
/** A request that ends sooner without an answer says nothing about its node or its connection. */
export const MIN_SILENCE_MS = 100;
// This many calls earn one retry. A client starts with FIRST_RETRIES, and saves up to MAX_SAVED.
const CALLS_PER_RETRY = 10;
const FIRST_RETRIES = 10;
const MAX_SAVED = 100;

/** The budget of a client for retries at overloaded nodes. */
export class OverloadBudget {
  #calls = FIRST_RETRIES * CALLS_PER_RETRY;

  /** Counts a call that goes to a node. */
  earn(): void {
    this.#calls = Math.min(this.#calls + 1, MAX_SAVED * CALLS_PER_RETRY);
  }

  /** Takes one retry, and reports whether there was one. */
  spend(): boolean {
    if (this.#calls < CALLS_PER_RETRY) return false;
    this.#calls -= CALLS_PER_RETRY;
    return true;
  }
}

/** Knows whether one address is overloaded. */
export class Overload {
  #until = 0;

  constructor(readonly budget: OverloadBudget) {}

  get lasts(): boolean {
    return performance.now() < this.#until;
  }

  /** Notes a busy, a timeout, or a new connection that the node did not take. */
  note(): void {
    this.#until = performance.now() + OVERLOAD_MS;
  }

  /** Reports whether a call may send a further request to the address, and counts it. */
  admitRetry(): boolean {
    return !this.lasts || this.budget.spend();
  }
}
