import type { Extra } from "./keeper.js";

/** By then, the decision that asked for the inputs usually has its answer. */
const DELAY_MS = 10;

/**
 * Inputs that have arrived, but are no copies yet. To make 250 copies takes longer than a read, and
 * the first decision needs only a few. The owner flushes an entry before it reads or changes the
 * copy, so all events still apply in order. A timer flushes the rest.
 */
export class Backlog {
  #extras: Extra[] = [];

  constructor(private readonly add: (extra: Extra) => void) {}

  push(extras: readonly Extra[]): void {
    this.flushAll();
    this.#extras = [...extras];
    setTimeout(() => this.flushAll(), DELAY_MS).unref();
  }

  flush(kind: string, key: string): void {
    const i = this.#extras.findIndex((extra) => extra.key === key && extra.kind === kind);
    if (i >= 0) this.add(this.#extras.splice(i, 1)[0] as Extra);
  }

  flushAll(): void {
    const extras = this.#extras;
    this.#extras = [];
    for (const extra of extras) this.add(extra);
  }
}
