// A decision needs all of its inputs, so half of two tenants answers far fewer decisions than one
// whole tenant. The budget therefore evicts the tenants with the fewest calls. It remembers their
// counts, so a tenant returns when it has more calls than another. The Go library does the same.

import { performance } from "node:perf_hooks";
import { Pauses } from "./pauses.js";
import { Shortage } from "./shortage.js";
import type { Logger, Stats } from "./types.js";
import { Values } from "./values.js";

/** A tenant in the near cache. */
export interface Resident {
  readonly name: string;
  readonly bytes: number;
  /** The recent calls, with or without a hit. */
  calls: number;
  /** The budget sets it. */
  place: number;
  /** Evicts copies of at least these bytes. Without copies, the resident removes itself. */
  evict(bytes: number): void;
  /** Deletes expired copies, and returns the number of copies that it had. */
  sweep(now: number): number;
}

/** The least size that is sure to hold the usual inputs of one decision. */
const MIN_BYTES = 8192;
/** The size of the random sample that has the next victim. */
const CANDIDATES = 128;
/** A victim loses this share of the limit at most. A larger tenant keeps its hot copies. */
const STEP = 1 / 64;
/** Copies that no call has asked for may fill the cache up to this share. */
const ROOM_SHARE = 3 / 4;
/** A tenant's absences beyond these bytes take only spare room, up to a share of the limit. */
const FEW_ABSENCE_BYTES = 4096;
const ABSENCE_SHARE = 1 / 32;
const HISTORY_BYTES = 80;
const HISTORY_SHARE = 1 / 16;
/** The counts of calls halve after this many evictions for each copy, and after AGING_MS. */
const AGING_EVICTIONS = 4;
const AGING_MS = 600_000;
/** The average number of copies in a sweep. */
const SWEEP_COPIES = 500;

/** Bounds the memory of all copies of a client. */
export class Budget {
  readonly values: Values;
  readonly shortage: Shortage;
  readonly pauses = new Pauses(() => this.limit >= MIN_BYTES && this.hasRoom());
  /** The kinds that have had a copy. Only the kinds of a node get one. */
  readonly kinds: string[] = [];
  readonly #residents: Resident[] = [];
  /** The counts of tenants that have left. */
  readonly #history = new Map<string, number>();
  #agedAt = performance.now();
  #agedEvictions = 0;
  #sweepPlace = 0;
  #sweepCredit = 0;

  constructor(
    readonly limit: number,
    readonly stats: Stats,
    logger: Logger,
  ) {
    this.values = new Values(stats);
    this.shortage = new Shortage(stats, logger);
    if (limit < MIN_BYTES) {
      const problem = `nearCache.bytes is ${limit}, too small to keep the inputs of a decision`;
      logger.warn(`tenantry: ${problem}; it counts bytes, so write 64 << 20 for 64 MiB`);
    }
  }

  add(resident: Resident): void {
    resident.calls = (this.#history.get(resident.name) ?? 0) + 1;
    this.#history.delete(resident.name);
    resident.place = this.#residents.push(resident) - 1;
    this.stats.bytes += resident.bytes;
    this.makeRoom(resident);
  }

  remove(resident: Resident): void {
    const last = this.#residents.pop() as Resident;
    if (last !== resident) {
      last.place = resident.place;
      this.#residents[last.place] = last;
    }
    this.stats.bytes -= resident.bytes;
    this.#history.set(resident.name, resident.calls);
    for (const oldest of this.#history.keys()) {
      if (this.#history.size * HISTORY_BYTES <= this.limit * HISTORY_SHARE) break;
      this.#history.delete(oldest);
    }
  }

  /** Reports whether there is room for copies that no call has asked for. */
  hasRoom(): boolean {
    return this.stats.bytes < this.limit * ROOM_SHARE;
  }

  /**
   * Reports whether a tenant may have absences of these bytes. Anybody can make an application look
   * up wrong API keys, and their absences must not evict the copies in use.
   */
  admitsAbsences(bytes: number): boolean {
    return bytes <= FEW_ABSENCE_BYTES || (bytes <= this.limit * ABSENCE_SHARE && this.hasRoom());
  }

  /** Reports whether further bytes need no eviction. */
  fits(bytes: number): boolean {
    return this.stats.bytes + bytes + this.#history.size * HISTORY_BYTES <= this.limit;
  }

  /** Evicts until the limit holds. It spares a resident if it can: a decision waits for it. */
  makeRoom(spared: Resident): void {
    const { stats } = this;
    while (!this.fits(0)) {
      this.#victim(spared).evict(this.limit * STEP);
      if (stats.evictions - this.#agedEvictions > AGING_EVICTIONS * stats.copies)
        this.#halveCalls();
    }
  }

  /** Frees some of the expired copies, and forgets old calls and old evictions. */
  sweep(now: number): void {
    this.#sweepCredit = Math.min(0, this.#sweepCredit) + SWEEP_COPIES;
    for (let left = this.#residents.length; left > 0 && this.#sweepCredit > 0; left--) {
      // Backward, because the last resident takes the place of one that leaves.
      if (--this.#sweepPlace < 0) this.#sweepPlace = this.#residents.length - 1;
      this.#sweepCredit -= 1 + (this.#residents[this.#sweepPlace]?.sweep(now) ?? 0);
    }
    if (now - this.#agedAt >= AGING_MS) {
      this.#agedAt = now;
      this.#halveCalls();
      this.shortage.restart();
    }
  }

  /**
   * Returns the resident of a sample with the fewest calls for its size. Residents of the usual
   * size count alike, or one that has just come in with a few copies would look valuable.
   */
  #victim(spared: Resident): Resident {
    const all = this.#residents;
    const usual = this.limit * Math.min(4 / all.length, STEP);
    let victim = all[0] as Resident;
    let lowest = Number.POSITIVE_INFINITY;
    for (let i = 0; i < CANDIDATES; i++) {
      const next = all[Math.floor(Math.random() * all.length)] as Resident;
      if (next === spared && next.bytes <= Math.max(usual, MIN_BYTES)) continue;
      const value = next.calls / Math.max(next.bytes, usual);
      if (value < lowest) [victim, lowest] = [next, value];
    }
    return victim;
  }

  #halveCalls(): void {
    this.#agedEvictions = this.stats.evictions;
    for (const resident of this.#residents) resident.calls = Math.floor(resident.calls / 2);
    for (const [name, calls] of this.#history) {
      if (calls < 2) this.#history.delete(name);
      else this.#history.set(name, Math.floor(calls / 2));
    }
  }
}
