import { performance } from "node:perf_hooks";
import type { Call } from "./calls.js";
import type { Entry } from "./entry.js";
import type { TenantryError } from "./errors.js";
import type { BatchGetItem } from "./gen/tenantry/v1/cache_pb.js";
import type { SessionRead, SessionRequest, SessionResult } from "./gen/tenantry/v1/session_pb.js";
import type { Keeper } from "./keeper.js";
import { Line } from "./line.js";
import { RULES } from "./rules.js";

// Both stay within the limits of a node.
const MAX_PER_REQUEST = 500;
const MAX_OPEN_READS = 4000;
const MIN_OPEN_READS = 64;
/** A tenant gets this part of the open reads, so one whose origin hangs leaves room for others. */
const TENANT_SHARE = 1 / 4;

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

function newLine(): Line<Request> {
  return new Line((request) => request.call.lateAt);
}

/** The reads and releases of a session, from their start until the node has handled them. */
export class Outbox {
  #lastId = 0;
  /**
   * Limits the open reads. It shrinks while the node is busy, because a refusal costs the node
   * nearly as much as an answer.
   */
  #window = MAX_OPEN_READS;
  readonly #waiting = newLine();
  readonly #open = new Map<number, Request>();
  /** For each busy tenant, the number of its reads, and the ones beyond its share. */
  readonly #shares = new Map<string, { count: number; parked: Line<Request> }>();
  readonly #releases: string[] = [];
  /** For each released tenant, the ID of the last read before the release. */
  readonly #released = new Map<string, number>();

  get hasWork(): boolean {
    return this.#releases.length > 0 || (this.#waiting.length > 0 && this.#room > 0);
  }

  get #room(): number {
    return Math.min(MAX_PER_REQUEST, this.#window - this.#open.size);
  }

  add(read: Request): void {
    const share = this.#shares.get(read.tenant) ?? { count: 0, parked: newLine() };
    this.#shares.set(read.tenant, share);
    const hasRoom = share.count++ - share.parked.length < this.#window * TENANT_SHARE;
    (hasRoom ? this.#waiting : share.parked).push(read);
  }

  /** Counts a read that the node has refused as busy. */
  narrow(): void {
    this.#window = Math.max(this.#window - 1, MIN_OPEN_READS);
  }

  release(tenant: string): void {
    this.#releases.push(tenant);
    this.#released.set(tenant, this.#lastId);
  }

  /** Reports whether a release followed a read. No drops protect its result then. */
  isReleased(tenant: string, id: number): boolean {
    return id <= (this.#released.get(tenant) ?? 0);
  }

  /** Widens the window. It forgets the calls that have ended, and releases without an open read. */
  tick(): void {
    this.#window = Math.min(Math.ceil(this.#window * 1.25), MAX_OPEN_READS);
    this.#dismiss((read) => read.call.hasEnded);
    const [oldest = this.#lastId + 1] = this.#open.keys();
    for (const [tenant, id] of this.#released) if (id < oldest) this.#released.delete(tenant);
  }

  /** Returns the next request. No read overtakes a release. */
  next(ping: bigint): SessionRequest {
    const now = performance.now();
    const release = this.#releases.splice(0, MAX_PER_REQUEST);
    const reads: SessionRead[] = [];
    for (let room = this.#releases.length > 0 ? 0 : this.#room; room > 0; ) {
      const read = this.#waiting.pop(now);
      if (!read) break;
      if (read.call.hasEnded || now > read.call.deadline) {
        read.settle(undefined);
        this.#leave(read);
        continue;
      }
      room -= weightOf(read);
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
    this.#dismiss(() => true);
  }

  /** Sends the callers of some unsent reads away. */
  #dismiss(matches: (read: Request) => boolean): void {
    for (const share of this.#shares.values()) {
      for (const read of share.parked.remove(matches)) {
        share.count--;
        read.settle(undefined);
      }
    }
    for (const read of this.#waiting.remove(matches)) {
      read.settle(undefined);
      this.#leave(read);
    }
  }

  /** Gives the place of a read to the next one of its tenant. */
  #leave({ tenant }: Request): void {
    const share = this.#shares.get(tenant);
    const next = share?.parked.pop();
    if (next) this.#waiting.push(next);
    if (share && --share.count === 0) this.#shares.delete(tenant);
  }
}
