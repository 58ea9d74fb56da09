import type { Input } from "./entry.js";
import { parseInput } from "./rules.js";
import type { Stats } from "./types.js";

// Estimates of the heap. A test compares them with V8's figures.
const SHARED_BYTES = 280;
const ELEMENT_BYTES = 32;
const GRANT_BYTES = 200;
const PERMISSION_BYTES = 64; // with its place in a Set
const WALLET_BYTES = 104;

/** Returns the memory of a string. It takes two bytes for each character unless it is ASCII. */
export function stringBytes(text: string): number {
  const width = Buffer.byteLength(text) === text.length ? 1 : 2;
  return 16 + 8 * Math.ceil((width * text.length) / 8);
}

interface Shared extends Input {
  readonly json: string;
  readonly bytes: number;
  holders: number;
}

/**
 * Parses the values of copies, and counts their memory. Many users have the same status and roles,
 * and many tenants the same roles and costs. Such copies share one value, which then also stays in
 * the cache of the processor.
 */
export class Values {
  readonly #shared = new Map(
    ["user-status", "role", "plan", "credit-config"].map((k) => [k, new Map<string, Shared>()]),
  );

  constructor(private readonly stats: Stats) {}

  /** Returns the text for a new copy. */
  hold(kind: string, json: string | undefined): string | undefined {
    if (json === undefined) return undefined;
    const all = this.#shared.get(kind);
    let value = all?.get(json);
    if (!value) {
      value = { json, parsed: undefined, bytes: this.bytesOf(kind, json), holders: 0 };
      all?.set(json, value);
      this.stats.bytes += value.bytes;
    }
    value.holders++;
    return value.json;
  }

  /** Parses a value for its first decision. Many copies end without one. */
  parse(kind: string, json: string | undefined): unknown {
    if (json === undefined) return null;
    const value = this.#shared.get(kind)?.get(json);
    if (!value) return parseInput(kind, json);
    value.parsed ??= parseInput(kind, json);
    return value.parsed;
  }

  /** Notes the end of a copy. */
  release(kind: string, json: string | undefined): void {
    if (json === undefined) return;
    const all = this.#shared.get(kind);
    const value = all?.get(json);
    if (value && --value.holders > 0) return;
    all?.delete(json);
    this.stats.bytes -= this.bytesOf(kind, json);
  }

  /** Returns the memory of a value that only one copy holds. */
  bytesOf(kind: string, json: string | undefined): number {
    if (json === undefined) return 0;
    const known = this.#shared.get(kind)?.get(json);
    if (known) return known.bytes;
    const text = stringBytes(json);
    if (kind === "credit-balance") return text + WALLET_BYTES;
    if (!this.#shared.has(kind)) return text;
    const elements = json.split(",").length;
    const isGrant = kind === "role" || kind === "plan";
    const parts = isGrant ? GRANT_BYTES + PERMISSION_BYTES * elements : ELEMENT_BYTES * elements;
    return SHARED_BYTES + 2 * text + parts;
  }
}
