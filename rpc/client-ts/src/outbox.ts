import { performance } from "node:perf_hooks";
import type { Call } from "./calls.js";
import type { Entry } from "./entry.js";
import type { TenantryError } from "./errors.js";
import type { BatchGetItem } from "./gen/tenantry/v1/cache_pb.js";
import type { SessionRead, SessionRequest, SessionResult } from "./gen/tenantry/v1/session_pb.js";
import type { Keeper } from "./keeper.js";
import { RULES } from "./rules.js";

// Both stay within the limits of a node.
const MAX_PER_REQUEST = 500;
const MAX_OPEN_READS = 4000;
/** A tenant whose origin hangs leaves room for the others. */
const MAX_PER_TENANT = 1000;

/** Undefined means that the session gave no answer, so the caller tries again. */
export type Outcome = Entry | TenantryError | undefined;

/** One read of a session. With `copies`, its result may be kept. */
export class Read {
  /** The time at which it was sent. */
  sent = 0;
  settle!: (outcome: Outcome) => void;
  readonly outcome = new Promise<Outcome>((resolve) => {
    this.settle = resolve;
  });

  constructor(
    readonly call: Call,
    readonly tenant: string,
    readonly item: BatchGetItem,
    readonly copies: Keeper | undefined,
    readonly forDecision: boolean,
  ) {}
}

/** A decision that travels in a session. */
export class SessionQuestion {
  /** The result is undefined if the session gave no answer. */
  settle!: (result: SessionResult | undefined) => void;
  readonly result = new Promise<SessionResult | undefined>((resolve) => {
    this.settle = resolve;
  });

  constructor(
    readonly call: Call,
    readonly tenant: string,
    readonly question: SessionRead["question"],
  ) {}
}

export type Request = Read | SessionQuestion;

const NO_QUESTION = { case: undefined };

/** Returns how many reads a request counts as. Four operations are at most as long as a read. */
function weightOf(request: Request): number {
  if (request instanceof Read || request.question.case !== "authorizeMany") return 1;
  return 1 + request.question.value.operations.length / 4;
}

function toMessage(id: number, request: Request): SessionRead {
  const read = request instanceof Read ? request : undefined;
  const keep = read?.copies?.closed === false;
  return {
    $typeName: "tenantry.v1.SessionRead",
    id: BigInt(id),
    tenant: request.tenant,
    item: read?.item,
    keep,
    allInputs: keep && read.forDecision && read.copies.hasRoom,
    traceparent: request.call.traceparent,
    question: request instanceof Read ? NO_QUESTION : request.question,
  };
}

/** The reads and releases of a session, from their start until the node has handled them. */
export class Outbox {
  #lastId = 0;
  readonly #waiting: Request[] = [];
  readonly #open = new Map<number, Request>();
  /** For each busy tenant, the number of its reads, and the ones beyond its share. */
  readonly #shares = new Map<string, { count: number; parked: Request[] }>();
  readonly #releases: string[] = [];
  /** For each released tenant, the ID of the last read before the release. */
  readonly #released = new Map<string, number>();

  get hasWork(): boolean {
    return this.#releases.length > 0 || (this.#waiting.length > 0 && this.#room > 0);
  }

  get #room(): number {
    return Math.min(MAX_PER_REQUEST, MAX_OPEN_READS - this.#open.size);
  }

  add(read: Request): void {
    const share = this.#shares.get(read.tenant) ?? { count: 0, parked: [] };
    this.#shares.set(read.tenant, share);
    (++share.count > MAX_PER_TENANT ? share.parked : this.#waiting).push(read);
  }

  release(tenant: string): void {
    this.#releases.push(tenant);
    this.#released.set(tenant, this.#lastId);
  }

  /** Reports whether a release followed a read. No drops protect its result then. */
  isReleased(tenant: string, id: number): boolean {
    return id <= (this.#released.get(tenant) ?? 0);
  }

  /** Forgets the releases that concern no open read. */
  prune(): void {
    const [oldest = this.#lastId + 1] = this.#open.keys();
    for (const [tenant, id] of this.#released) if (id < oldest) this.#released.delete(tenant);
  }

  /** Returns the next request. No read overtakes a release. */
  next(ping: bigint): SessionRequest {
    const now = performance.now();
    const release = this.#releases.splice(0, MAX_PER_REQUEST);
    const reads: SessionRead[] = [];
    for (const read of this.#waiting.splice(0, this.#releases.length > 0 ? 0 : this.#fitting())) {
      if (now > read.call.deadline) {
        read.settle(undefined);
        this.#leave(read);
        continue;
      }
      if (read instanceof Read) read.sent = now;
      this.#open.set(++this.#lastId, read);
      reads.push(toMessage(this.#lastId, read));
    }
    return {
      $typeName: "tenantry.v1.SessionRequest",
      reads,
      release,
      ping,
      rules: RULES,
      renewals: true,
    };
  }

  /** Returns a read that waits for its result. */
  peek(id: number): Request | undefined {
    return this.#open.get(id);
  }

  /** Removes and returns the read of a result. */
  take(id: number): Request | undefined {
    const read = this.#open.get(id);
    this.#open.delete(id);
    if (read) this.#leave(read);
    return read;
  }

  /** Sends all callers away. Open reads still count against the limit of the node. */
  abandon(): void {
    for (const read of this.#open.values()) read.settle(undefined);
    for (let read = this.#waiting.pop(); read; read = this.#waiting.pop()) {
      read.settle(undefined);
      this.#leave(read);
    }
    for (const share of this.#shares.values()) {
      share.count -= share.parked.length;
      for (const read of share.parked.splice(0)) read.settle(undefined);
    }
  }

  /** Returns how many of the waiting reads fit into the next request. */
  #fitting(): number {
    let count = 0;
    let room = this.#room;
    for (const request of this.#waiting) {
      if (room <= 0) break;
      room -= weightOf(request);
      count++;
    }
    return count;
  }

  /** Gives the place of a read to the next one of its tenant. */
  #leave({ tenant }: Request): void {
    const share = this.#shares.get(tenant);
    const next = share?.parked.shift();
    if (next) this.#waiting.push(next);
    if (share && --share.count === 0) this.#shares.delete(tenant);
  }
}
