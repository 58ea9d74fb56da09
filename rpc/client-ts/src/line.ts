import { performance } from "node:perf_hooks";

/**
 * Orders the calls that wait for a node. If more come than the node answers, the order of arrival
 * sends each one just before its caller leaves. So a late call lets the others pass.
 */
export class Line<T> {
  #timely: T[] = [];
  /** The calls before this index have left `#timely`. A shift would copy a long array. */
  #first = 0;
  #late: T[] = [];

  constructor(private readonly lateAt: (call: T) => number) {}

  get length(): number {
    return this.#timely.length - this.#first + this.#late.length;
  }

  push(call: T): void {
    this.#timely.push(call);
  }

  /** Removes the oldest timely call, or else the newest one. */
  pop(now = performance.now()): T | undefined {
    let found: T | undefined;
    while (found === undefined && this.#first < this.#timely.length) {
      const call = this.#timely[this.#first++] as T;
      if (now < this.lateAt(call)) found = call;
      else this.#late.push(call);
    }
    if (2 * this.#first >= this.#timely.length) {
      this.#timely = this.#timely.slice(this.#first);
      this.#first = 0;
    }
    return found ?? this.#late.pop();
  }

  /** Removes and returns the calls that match. */
  remove(matches: (call: T) => boolean): T[] {
    const removed: T[] = [];
    const stays = (call: T) => {
      const isMatch = matches(call);
      if (isMatch) removed.push(call);
      return !isMatch;
    };
    this.#late = this.#late.filter(stays);
    this.#timely = this.#timely.slice(this.#first).filter(stays);
    this.#first = 0;
    return removed;
  }
}

interface Waiter {
  lateAt: number;
  signal: AbortSignal;
  wake(): void;
}

/** A line of requests that sleep until their turn, or until their signal. */
export class Sleepers {
  readonly #line = new Line<Waiter>((waiter) => waiter.lateAt);
  /** The waiters in the line that have left. */
  #left = 0;

  sleep(lateAt: number, signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const leave = () => {
        reject(signal.reason);
        if (2 * ++this.#left <= this.#line.length) return;
        this.#left -= this.#line.remove((waiter) => waiter.signal.aborted).length;
      };
      const wake = () => {
        signal.removeEventListener("abort", leave);
        resolve();
      };
      signal.addEventListener("abort", leave);
      this.#line.push({ lateAt, signal, wake });
    });
  }

  /** Wakes the next request, and reports whether there was one. */
  wake(): boolean {
    for (let next = this.#line.pop(); next; next = this.#line.pop()) {
      if (!next.signal.aborted) {
        next.wake();
        return true;
      }
      this.#left--;
    }
    return false;
  }
}
