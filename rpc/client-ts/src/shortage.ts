import type { Logger, Stats } from "./types.js";

const MAX_SAMPLE = 512;
/** The number of sampled evictions behind each estimate. */
const WINDOW = 128;
const MIB = 2 ** 20;

/**
 * Notices steady eviction, and estimates the size that would end it. Eviction is steady if most
 * evicted copies have been evicted before. No size helps with entries that nobody reads again.
 */
export class Shortage {
  /** One in `#scale` evicted entries, by hash. The value is its bytes, or 0 if it is back. */
  readonly #sample = new Map<number, number>();
  #scale = 1;
  #evictions = 0;
  #repeats = 0;
  #wasSteady = false;
  #warned = false;

  constructor(
    private readonly stats: Stats,
    private readonly logger: Logger,
  ) {}

  kept(tenant: string, kind: string, key: string): void {
    if (this.#sample.size === 0) return;
    const hash = hashOf(tenant, kind, key);
    if (this.#sample.has(hash)) this.#sample.set(hash, 0);
  }

  /** Counts a copy that lacks room of some bytes. */
  evicted(tenant: string, kind: string, key: string, bytes: number): void {
    this.stats.evictions++;
    const hash = hashOf(tenant, kind, key);
    if (hash % this.#scale !== 0) return;
    if (this.#sample.has(hash)) this.#repeats++;
    this.#sample.set(hash, bytes);
    if (this.#sample.size > MAX_SAMPLE) {
      this.#scale *= 2;
      for (const old of this.#sample.keys()) if (old % this.#scale !== 0) this.#sample.delete(old);
    }
    if (++this.#evictions < WINDOW) return;
    if (3 * this.#repeats >= 2 * WINDOW) this.#report();
    this.#evictions = 0;
    this.#repeats = 0;
  }

  /** Forgets the sample, and an estimate that it has not confirmed. */
  restart(): void {
    if (!this.#wasSteady) this.stats.neededBytes = 0;
    this.#sample.clear();
    this.#scale = 1;
    this.#evictions = 0;
    this.#repeats = 0;
    this.#wasSteady = false;
  }

  /**
   * Adds the evicted copies to the used bytes. The share of repeats tells how many of them the
   * sample has met so far. The result has a quarter to spare, and is in whole MiB.
   */
  #report(): void {
    let missing = 0;
    for (const bytes of this.#sample.values()) missing += bytes * this.#scale;
    const all = this.stats.bytes + (missing * WINDOW) / this.#repeats;
    const needed = Math.ceil((1.25 * all) / MIB) * MIB;
    this.stats.neededBytes = needed;
    this.#wasSteady = true;
    if (this.#warned) return;
    this.#warned = true;
    const problem = "the near cache evicts copies that are in use, so calls wait for nodes";
    const line = `tenantry: ${problem}; raise nearCache.bytes to ${needed} (${needed / MIB} MiB)`;
    queueMicrotask(() => this.logger.warn(line)); // not in the middle of an eviction
  }
}

/** Returns 30 bits. */
export function hashOf(...names: string[]): number {
  let hash = 0;
  for (const name of names) {
    for (let i = 0; i < name.length; i++) hash = mix(hash ^ name.charCodeAt(i));
    hash = mix(hash + 1);
  }
  return hash >>> 2;
}

function mix(bits: number): number {
  const product = Math.imul(bits, 0x9e3779b1);
  return product ^ (product >>> 15);
}
