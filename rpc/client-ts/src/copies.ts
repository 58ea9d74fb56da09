import { performance } from "node:perf_hooks";
import { Backlog } from "./backlog.js";
import type { Budget, Resident } from "./budget.js";
import { Copy, HIT, HIT_SINCE_EVICTION, HIT_SINCE_RENEWAL } from "./copy.js";
import type { Entry, Input } from "./entry.js";
import type { Extra, Keeper, Offer, Renewal } from "./keeper.js";
import { isKey } from "./names.js";
import type { Read } from "./outbox.js";
import { type Inputs, isInput, type Terms } from "./rules.js";
import type { Session } from "./session.js";
import type { Freshness } from "./types.js";
import { stringBytes } from "./values.js";

// Estimates of the heap. A test compares them with V8's figures.
const TENANT_BYTES = 1800;
const COPY_BYTES = 104;
const KEY_BYTES = 48;
const ALIASES_BYTES = 320;

/** A tenant that never had copies stays this long after its last read, and so does its feed. */
const LINGER_MS = 60_000;
/** An expired copy stays this long, because its renewal may be late. */
const GRACE_MS = 10_000;
/** The key of a kind's roster. No entry has it. */
const ROSTER = "";
const MAX_SPELLINGS = 4;
const MAX_VACANCIES = 128;
const USUAL_KINDS = 6;

/** Returns the memory of a copy without its value. */
function bytesOf(copy: Copy, keys: string[]): number {
  let bytes = COPY_BYTES + 20 + copy.stamp.length + (keys.length > 1 ? ALIASES_BYTES : 0);
  for (const key of keys) bytes += KEY_BYTES + stringBytes(key);
  return bytes;
}

/** Returns the kind of a copy's value. A roster is plain text, and no document of its kind. */
function valueKind(kind: string, key: string): string {
  return key === ROSTER ? "" : kind;
}

/** Decisions need their absent inputs, so only other absences have a limit of their own. */
function isLimitedAbsence(kind: string, json: string | undefined): boolean {
  return json === undefined && !isInput(kind);
}

function lists(roster: Copy, key: string): boolean {
  return roster.json?.includes(`\n${key}\n`) === true;
}

/** Returns the index of a digest in an ascending list, or -1. */
function search(digests: readonly bigint[], digest: bigint): number {
  let low = 0;
  let high = digests.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((digests[middle] as bigint) < digest) low = middle + 1;
    else high = middle;
  }
  return digests[low] === digest ? low : -1;
}

/** An input with the time at which the origin last confirmed it. */
type DatedInput = Input & { readonly verified: number };

type Place = [kind: string, key: string, copy: Copy];

/** Stands for a deleted copy, whose new value may follow. */
interface Vacancy {
  keys: string[];
  /** The digest of the answers that callers have got since, if any. */
  seen?: bigint;
}

/** A read can overtake the drops, so any value but the one that callers have seen may be older. */
function admits({ seen }: Vacancy, { digest }: Offer): boolean {
  return seen === undefined || seen === digest;
}

function mayKeep({ keepMs, entry }: Offer): boolean {
  return keepMs !== 0 && entry.freshness.state === "fresh";
}

/** The copies of one tenant, in one spelling, from one session. */
export class TenantCopies implements Keeper, Resident {
  calls = 0;
  #lastCall = Math.floor(performance.now());
  /** The copies by key, in the order of the budget's kinds. A map of kinds costs more cache lines. */
  readonly #copies = new Array<Map<string, Copy> | undefined>(USUAL_KINDS);
  /** All keys of the copies that have several. The first has the node's spelling. */
  #aliases: Map<Copy, string[]> | undefined;
  /** By kind and key, since the last sweep. */
  #vacancies: Map<string, Vacancy> | undefined;
  readonly #backlog = new Backlog((extra) => this.#addExtra(extra));
  #size = 0;
  #absenceBytes = 0;
  /** Counts shared values in full. */
  bytes = TENANT_BYTES;
  /** Where the last eviction has stopped. */
  #hand: Iterator<Place> | undefined;
  #expires = Math.floor(performance.now() + LINGER_MS);
  /** The longest time from verification to end that a copy has had. */
  #longestLife = 0;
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

  get hasRoom(): boolean {
    return this.budget.hasRoom();
  }

  /** Is {@link read} for a new call. */
  answer(kind: string, key: string): Entry | undefined {
    const now = performance.now();
    this.#countCall(now);
    return this.read(kind, key, now);
  }

  /** Returns an entry if its copy counts now. */
  read(kind: string, key: string, now = performance.now()): Entry | undefined {
    const { lease, node } = this.session;
    if (key === ROSTER || !lease.holds(now)) return undefined;
    return this.#hit(kind, key, now)?.toEntry(now, node);
  }

  /** Returns the copies that count now, for one decision. */
  inputs(): Inputs | undefined {
    const now = performance.now();
    this.#countCall(now);
    const { terms } = this.session;
    return terms && this.session.lease.holds(now) ? new NearInputs(this, terms, now) : undefined;
  }

  /** Returns a copy for a decision, or an absence from a roster. The caller checks the lease. */
  input(kind: string, key: string, now: number): DatedInput | undefined {
    if (key === ROSTER) return undefined;
    const copy = this.#hit(kind, key, now);
    if (!copy) return this.#absence(kind, key, now);
    copy.parsed ??= this.budget.values.parse(kind, copy.json);
    return copy;
  }

  put(kind: string, key: string, asked: string, offer: Offer): void {
    const { json, freshness } = offer.entry;
    const isFreshAbsence = json === undefined && freshness.state === "fresh";
    if (!isFreshAbsence) this.#refuteRoster(kind, key);
    this.#backlog.flush(kind, key);
    const known = this.#take(kind, key);
    this.#take(kind, asked);
    const vacancy = this.#takeVacancy(kind, key, known);
    // Results come in any order, so two different ones end the vacancy.
    if (vacancy && !mayKeep(offer) && offer.digest && admits(vacancy, offer)) {
      this.#addVacancy(kind, key, { keys: vacancy.keys, seen: offer.digest });
    }
    this.#expires = Math.floor(offer.since + LINGER_MS);
    // A read with a bound is a call too, but it has asked for no copy.
    this.#lastCall = Math.max(this.#lastCall, Math.floor(offer.since));
    const keys = new Set([key, asked, ...(known ?? [])]);
    this.#keep(kind, [...keys].slice(0, MAX_SPELLINGS), offer);
  }

  add(extras: readonly Extra[]): void {
    this.#backlog.push(extras);
  }

  renew({ digests, agesMs, keepMs }: Renewal, since: number, now: number): void {
    const isWhole = agesMs.length === digests.length && keepMs.length === digests.length;
    if (!isWhole) return;
    this.#backlog.flushAll();
    const { hasRoom } = this;
    for (const copies of this.#copies) {
      for (const copy of copies?.values() ?? []) {
        const isWanted = hasRoom || (copy.marks & HIT_SINCE_RENEWAL) !== 0;
        const i = isWanted && copy.digest !== 0n ? search(digests, copy.digest) : -1;
        if (i < 0) continue;
        const age = agesMs[i] as number;
        const keep = keepMs[i] as number;
        // The first copies of a cold tenant are brief, so the new life counts too.
        this.#longestLife = Math.max(this.#longestLife, age + keep);
        if (!this.#isIdle(now)) this.#prolong(copy, since, age, keep);
      }
    }
  }

  drop(kind: string, key: string, replacement?: Offer): void {
    if (!kind) {
      this.#backlog.flushAll();
      this.budget.stats.drops += this.#size;
      this.#clear();
      return;
    }
    this.#refuteRoster(kind, key);
    this.#backlog.flush(kind, key);
    const held = this.#take(kind, key);
    if (held) this.budget.stats.drops++;
    const vacancy = this.#takeVacancy(kind, key, held);
    if (!vacancy) return;
    if (replacement && admits(vacancy, replacement)) this.#keep(kind, vacancy.keys, replacement);
    else this.#addVacancy(kind, key, vacancy);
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
      if (copy.marks & HIT_SINCE_EVICTION) {
        copy.marks &= ~HIT_SINCE_EVICTION;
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
    this.#vacancies = undefined;
    for (const [kind, key, copy] of this.#all()) {
      if (copy.expires + GRACE_MS <= now) this.#take(kind, key);
    }
    // One whose copies were dropped stays until it is idle, because an outage needs its session.
    const hasLingered = this.#longestLife === 0 && this.#expires <= now;
    if (hasLingered || this.#isIdle(now - GRACE_MS)) this.close();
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

  #countCall(now: number): void {
    this.calls++;
    this.#lastCall = Math.floor(now);
  }

  /** Renewals would keep the copies of an unused tenant for ever, and the tenant on its nodes. */
  #isIdle(now: number): boolean {
    return this.#longestLife > 0 && now - this.#lastCall >= this.#longestLife;
  }

  #valid(kind: string, key: string, now: number): Copy | undefined {
    const copy = this.#ofKind(kind)?.get(key);
    return copy && now < copy.expires ? copy : undefined;
  }

  /** Returns a valid copy, which may still be in the backlog. */
  #find(kind: string, key: string, now: number): Copy | undefined {
    const copy = this.#valid(kind, key, now);
    if (copy) return copy;
    this.#backlog.flush(kind, key);
    return this.#valid(kind, key, now);
  }

  #hit(kind: string, key: string, now: number): Copy | undefined {
    const copy = this.#find(kind, key, now);
    if (copy && copy.marks !== HIT) copy.marks = HIT; // most hits write nothing
    return copy;
  }

  /** Unlike a copy, a roster does not prove that a key is valid. An invalid one must miss. */
  #absence(kind: string, key: string, now: number): DatedInput | undefined {
    const roster = this.#find(kind, ROSTER, now);
    if (!roster || lists(roster, key) || !isKey(key)) return undefined;
    roster.marks = HIT;
    return { json: undefined, parsed: null, verified: roster.verified };
  }

  /** Deletes the roster unless it lists a key that may have an item now. */
  #refuteRoster(kind: string, key: string): void {
    this.#backlog.flush(kind, ROSTER);
    const roster = this.#ofKind(kind)?.get(ROSTER);
    if (roster && !lists(roster, key)) this.#take(kind, ROSTER);
  }

  /** Gives a copy a new age and end, if that end is later. */
  #prolong(copy: Copy, since: number, ageMs: number, keepMs: number): void {
    const expires = Math.floor(since + keepMs);
    if (expires <= copy.expires) return;
    copy.expires = expires;
    copy.verified = Math.floor(since - ageMs);
    copy.marks &= ~HIT_SINCE_RENEWAL;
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

  #addExtra(extra: Extra): void {
    const { kind, key } = extra;
    if (!this.hasRoom || this.#valid(kind, key, performance.now())) return;
    const offer = extra.toOffer();
    const vacancy = this.#vacancies?.get(`${kind}/${key}`);
    if (vacancy && !admits(vacancy, offer)) return;
    this.#keep(kind, this.#take(kind, key) ?? [key], offer, false);
  }

  /** The first key has the node's spelling. The others come from callers. */
  #keep(kind: string, keys: string[], offer: Offer, mayEvict = true): void {
    const { json, freshness } = offer.entry;
    if (this.closed || !mayKeep(offer)) return;
    const { limit, kinds, stats, values, shortage } = this.budget;
    const key = keys[0] as string;
    const copy = new Copy(offer, this.session.node);
    const ownBytes = bytesOf(copy, keys);
    const valueBytes = values.bytesOf(valueKind(kind, key), json);
    if (2 * valueBytes > limit) {
      if (mayEvict) shortage.evicted(this.name, kind, key, 2 * valueBytes);
      return; // it would push out most others
    }
    if (!mayEvict && !this.budget.fits(ownBytes + valueBytes)) return;
    if (isLimitedAbsence(kind, json)) {
      if (!this.budget.admitsAbsences(this.#absenceBytes + ownBytes)) return;
      this.#absenceBytes += ownBytes;
    }
    let copies = this.#ofKind(kind);
    if (!copies) {
      copies = new Map();
      if (!kinds.includes(kind)) kinds.push(kind);
      this.#copies[kinds.indexOf(kind)] = copies;
    }
    copy.json = values.hold(valueKind(kind, key), json);
    this.#prolong(copy, offer.since, freshness.ageMs, offer.keepMs);
    this.#longestLife = Math.max(this.#longestLife, freshness.ageMs + offer.keepMs);
    for (const spelling of keys) copies.set(spelling, copy);
    if (keys.length > 1) this.#aliases = (this.#aliases ?? new Map()).set(copy, keys);
    this.#size++;
    stats.copies++;
    stats.bytes += ownBytes;
    this.bytes += ownBytes + valueBytes;
    shortage.kept(this.name, kind, key);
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
    values.release(valueKind(kind, key), copy.json);
    if (isLimitedAbsence(kind, copy.json)) this.#absenceBytes -= bytesOf(copy, keys);
    this.#size--;
    stats.copies--;
    stats.bytes -= bytesOf(copy, keys);
    this.bytes -= bytesOf(copy, keys) + values.bytesOf(valueKind(kind, key), copy.json);
    return keys;
  }

  #addVacancy(kind: string, key: string, vacancy: Vacancy): void {
    this.#vacancies ??= new Map();
    if (this.#vacancies.size >= MAX_VACANCIES) this.#vacancies.clear();
    this.#vacancies.set(`${kind}/${key}`, vacancy);
  }

  /** Ends a vacancy, and returns it. The keys of a copy that was just deleted make a new one. */
  #takeVacancy(kind: string, key: string, keys: string[] | undefined): Vacancy | undefined {
    const old = this.#vacancies?.get(`${kind}/${key}`);
    if (old) this.#vacancies?.delete(`${kind}/${key}`);
    return keys ? { keys } : old;
  }

  #clear(): void {
    this.#vacancies = undefined;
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
    const copy = this.copies.input(kind, key, this.now);
    const freshness = this.#freshness;
    if (copy && freshness) {
      freshness.ageMs = Math.max(freshness.ageMs, Math.ceil(this.now - copy.verified));
    }
    return copy;
  }
}
