import { hashOf } from "./shortage.js";

const PERIOD_MS = 250;
const SHARED_SLOTS = 64;

/**
 * Remembers the kinds of a tenant for which a read has just left no copy. A decision that lacks
 * such an input asks a node at once, because it would have to after its reads too. All pauses end
 * with the current period, and the next decision tries again.
 *
 * A cache without room may fail to keep any number of tenants. They then share a few slots, so a
 * period has only so many reads in vain. Each period groups them differently. With room, a pause
 * must not keep another tenant from loading. The Go library does the same.
 */
export class Pauses {
  #period = -1;
  readonly #slots = new Set<number>();

  constructor(private readonly hasRoom: () => boolean) {}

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
    const hash = hashOf(`${this.#period}`, tenant, kind);
    return this.hasRoom() ? hash : hash % SHARED_SLOTS;
  }
}
