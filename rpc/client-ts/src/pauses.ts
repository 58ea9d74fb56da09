import { hashOf } from "./shortage.js";

const PERIOD_MS = 250;
const SLOTS = 64;

/**
 * Remembers the kinds of a tenant for which a read has just left no copy. A decision that lacks
 * such an input asks a node at once, because it would have to after its reads too. All pauses end
 * with the current period, and the next decision tries again.
 *
 * Pauses share a few slots. So however many tenants the cache cannot keep, a period has only so
 * many reads in vain. A shared slot may send another decision to a node, but only in that period,
 * because each period assigns the slots differently. The Go library does the same.
 */
export class Pauses {
  #period = -1;
  readonly #slots = new Set<number>();

  add(tenant: string, kind: string, now: number): void {
    if (!this.hasAny(now)) this.#slots.clear();
    this.#period = Math.floor(now / PERIOD_MS);
    this.#slots.add(this.#slotOf(tenant, kind));
  }

  hasAny(now: number): boolean {
    return this.#period === Math.floor(now / PERIOD_MS);
  }

  has(tenant: string, kind: string, now: number): boolean {
    return this.hasAny(now) && this.#slots.has(this.#slotOf(tenant, kind));
  }

  #slotOf(tenant: string, kind: string): number {
    return hashOf(`${this.#period}`, tenant, kind) % SLOTS;
  }
}
