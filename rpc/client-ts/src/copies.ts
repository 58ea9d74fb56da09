import { performance } from "node:perf_hooks";
import type { Budget, Resident } from "./budget.js";
import type { Entry, Input } from "./entry.js";
import type { Keeper, Offer } from "./keeper.js";
import type { Read } from "./outbox.js";
import type { Inputs, Terms } from "./rules.js";
import type { Session } from "./session.js";
import type { Freshness } from "./types.js";
import { stringBytes } from "./values.js";

// Estimates of the heap. A test compares them with V8's figures.
const TENANT_BYTES = 1600;
const COPY_BYTES = 72;
const KEY_BYTES = 48;
const ALIASES_BYTES = 320;

/** A tenant without copies stays this long after its last read, so that its feed stays too. */
const LINGER_MS = 60_000;
const MAX_SPELLINGS = 4;
const USUAL_KINDS = 6;

/** It has few members, because a process may have millions. */
class Copy implements Input {
  readonly parsed: unknown;
  readonly expires: number;
  readonly verified: number;
  /** A hit sets it. */
  used = false;
  readonly json: string | undefined;
  /** The version, the token's bytes, and the node if the read took a hop, in one flat string. */
  readonly stamp: string;

  constructor({ json, parsed }: Input, { entry, since, keepMs }: Offer, sessionNode: string) {
    const { ageMs, version = "", token = "", node } = entry.freshness;
    this.json = json;
    this.parsed = parsed;
    this.expires = Math.floor(since + keepMs);
    this.verified = Math.floor(since - ageMs);
    const hop = node === sessionNode ? "" : node;
    this.stamp = [version, hop, Buffer.from(token, "base64url").toString("latin1")].join("\n");
  }

  toEntry(now: number, sessionNode: string): Entry {
    const { stamp } = this;
    const first = stamp.indexOf("\n");
    const second = stamp.indexOf("\n", first + 1);
    const freshness: Freshness = {
      state: "fresh",
      source: "near",
      ageMs: Math.ceil(now - this.verified),
      node: stamp.slice(first + 1, second) || sessionNode,
      version: stamp.slice(0, first) || undefined,
      token: Buffer.from(stamp.slice(second + 1), "latin1").toString("base64url"),
    };
    return { json: this.json, freshness };
  }
}

/** Returns the memory of a copy without its value. */
function bytesOf(copy: Copy, keys: string[]): number {
  let bytes = COPY_BYTES + 20 + copy.stamp.length + (keys.length > 1 ? ALIASES_BYTES : 0);
  for (const key of keys) bytes += KEY_BYTES + stringBytes(key);
  return bytes;
}

type Place = [kind: string, key: string, copy: Copy];

/** The copies of one tenant, in one spelling, from one session. */
export class TenantCopies implements Keeper, Resident {
  calls = 0;
  /** The copies by key, in the order of the budget's kinds. A map of kinds costs more cache lines. */
  readonly #copies = new Array<Map<string, Copy> | undefined>(USUAL_KINDS);
  /** All keys of the copies that have several. The first has the node's spelling. */
  #aliases: Map<Copy, string[]> | undefined;
  #size = 0;
  /** Counts shared values in full. */
  bytes = TENANT_BYTES;
  /** Where the last eviction has stopped. */
  #hand: Iterator<Place> | undefined;
  #expires = Math.floor(performance.now() + LINGER_MS);
  place = 0;
  closed = false;
  spelling = "";
  /** The open reads, by kind and key. Other callers join them. */
  readonly reads = new Map<string, Read>();

  constructor(
    readonly name: string,
    readonly session: Session,
    private readonly budget: Budget,
    private readonly onClose: () => void,
  ) {}

  /** Is {@link read} for a new call. */
  answer(kind: string, key: string): Entry | undefined {
    this.calls++;
    return this.read(kind, key);
  }

  /** Returns an entry if its copy counts now. */
  read(kind: string, key: string): Entry | undefined {
    const now = performance.now();
    const { lease, node } = this.session;
    return lease.holds(now) ? this.find(kind, key, now)?.toEntry(now, node) : undefined;
  }

  /** Returns the copies that count now, for one decision. */
  inputs(): Inputs | undefined {
    this.calls++;
    const now = performance.now();
    const { terms } = this.session;
    return terms && this.session.lease.holds(now) ? new NearInputs(this, terms, now) : undefined;
  }

  /** Returns a copy that has not expired. The caller checks the lease. */
  find(kind: string, key: string, now: number): Copy | undefined {
    const copy = this.#ofKind(kind)?.get(key);
    if (!copy || now >= copy.expires) return undefined;
    copy.used ||= true; // most hits write nothing
    return copy;
  }

  put(kind: string, key: string, asked: string, offer: Offer): void {
    const known = this.#take(kind, key) ?? [];
    this.#take(kind, asked);
    this.#expires = Math.floor(offer.since + LINGER_MS);
    this.#keep(kind, [...new Set([key, asked, ...known])].slice(0, MAX_SPELLINGS), offer);
  }

  drop(kind: string, key: string, replacement?: Offer): void {
    if (!kind) {
      this.budget.stats.drops += this.#size;
      this.#clear();
      return;
    }
    const keys = this.#take(kind, key);
    if (!keys) return;
    this.budget.stats.drops++;
    if (replacement) this.#keep(kind, keys, replacement);
  }

  /** Evicts with the CLOCK algorithm. */
  evict(bytes: number): void {
    const { stats, shortage } = this.budget;
    const goal = this.bytes - bytes;
    while (this.bytes > goal && this.#size > 0) {
      this.#hand ??= this.#all();
      const next = this.#hand.next();
      if (next.done) {
        this.#hand = undefined;
        continue;
      }
      const [kind, key, copy] = next.value;
      if (copy.used) {
        copy.used = false;
        continue;
      }
      const before = stats.bytes;
      const [spelling = key] = this.#take(kind, key) ?? [];
      shortage.evicted(this.name, kind, spelling, before - stats.bytes);
    }
    if (this.#size === 0) this.close();
  }

  sweep(now: number): number {
    const size = this.#size;
    this.#hand = undefined; // it holds on to the old tables of a map
    for (const [kind, key, copy] of this.#all()) if (copy.expires <= now) this.#take(kind, key);
    if (this.#size === 0 && this.#expires <= now) this.close();
    return size;
  }

  /** Deletes the copies, and takes no new ones. */
  close(): void {
    if (this.closed) return;
    this.closed = true;
    this.#clear();
    this.budget.remove(this);
    this.session.release(this);
    this.onClose();
  }

  #ofKind(kind: string): Map<string, Copy> | undefined {
    const index = this.budget.kinds.indexOf(kind);
    return index < 0 ? undefined : this.#copies[index];
  }

  *#all(): Generator<Place> {
    for (const kind of this.budget.kinds) {
      for (const [key, copy] of this.#ofKind(kind) ?? []) yield [kind, key, copy];
    }
  }

  /** The first key has the node's spelling. The others come from callers. */
  #keep(kind: string, keys: string[], offer: Offer): void {
    const { json, freshness } = offer.entry;
    if (this.closed || offer.keepMs === 0 || freshness.state !== "fresh") return;
    const { limit, kinds, stats, values, shortage } = this.budget;
    const valueBytes = values.bytesOf(kind, json);
    if (2 * valueBytes > limit) {
      shortage.evicted(this.name, kind, keys[0] ?? "", 2 * valueBytes);
      return; // it would push out most others
    }
    let copies = this.#ofKind(kind);
    if (!copies) {
      copies = new Map();
      if (!kinds.includes(kind)) kinds.push(kind);
      this.#copies[kinds.indexOf(kind)] = copies;
    }
    const copy = new Copy(values.hold(kind, json), offer, this.session.node);
    for (const key of keys) copies.set(key, copy);
    if (keys.length > 1) this.#aliases = (this.#aliases ?? new Map()).set(copy, keys);
    this.#size++;
    stats.copies++;
    stats.bytes += bytesOf(copy, keys);
    this.bytes += bytesOf(copy, keys) + valueBytes;
    shortage.kept(this.name, kind, keys[0] ?? "");
    this.budget.makeRoom(this);
  }

  /** Deletes a copy, and returns its keys. */
  #take(kind: string, key: string): string[] | undefined {
    const copies = this.#ofKind(kind);
    const copy = copies?.get(key);
    if (!copies || !copy) return undefined;
    const keys = this.#aliases?.get(copy) ?? [key];
    for (const spelling of keys) copies.delete(spelling);
    this.#aliases?.delete(copy);
    const { stats, values } = this.budget;
    values.release(kind, copy.json);
    this.#size--;
    stats.copies--;
    stats.bytes -= bytesOf(copy, keys);
    this.bytes -= bytesOf(copy, keys) + values.bytesOf(kind, copy.json);
    return keys;
  }

  #clear(): void {
    for (const [kind, key] of this.#all()) this.#take(kind, key);
  }
}

class NearInputs implements Inputs {
  readonly final = false;
  #freshness: Freshness | undefined;

  constructor(
    private readonly copies: TenantCopies,
    readonly terms: Terms,
    private readonly now: number,
  ) {}

  /** A boolean needs none, so it begins with its first use. */
  get freshness(): Freshness {
    const { node } = this.copies.session;
    this.#freshness ??= { state: "fresh", source: "near", ageMs: 0, node };
    return this.#freshness;
  }

  get(kind: string, key: string): Input | undefined {
    const copy = this.copies.find(kind, key, this.now);
    const freshness = this.#freshness;
    if (copy && freshness) {
      freshness.ageMs = Math.max(freshness.ageMs, Math.ceil(this.now - copy.verified));
    }
    return copy;
  }
}
