const MIN_OPEN = 4;
const MAX_OPEN = 256;

/**
 * Limits the open requests to an address. It narrows if they wait too long in the node's queue.
 * Then the excess waits in this process, and the node answers callers that are still there.
 */
export class Window {
  limit = MAX_OPEN;
  /** The shortest time of the answers since it has narrowed. */
  #fastest = 0;
  /** The time at which the newest answered request was sent. */
  #answered = Number.NEGATIVE_INFINITY;

  /** If a later request has its answer, this one has probably waited for the origin. */
  isOvertaken(sent: number): boolean {
    return this.#answered >= sent;
  }

  narrow(open: number): void {
    this.limit = Math.max(Math.min(open, this.limit) >> 1, MIN_OPEN);
    this.#fastest = Number.POSITIVE_INFINITY;
  }

  /** Widens the window, unless the answer is late and the open requests have made it so. */
  answer(sent: number, now: number, isLate: boolean): void {
    this.#answered = Math.max(this.#answered, sent);
    this.#fastest = Math.min(this.#fastest, now - sent);
    if (!isLate || now - sent < 2 * this.#fastest) this.limit = Math.min(this.limit + 1, MAX_OPEN);
  }
}
