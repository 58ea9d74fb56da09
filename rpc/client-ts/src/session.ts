import { performance } from "node:perf_hooks";
import { ConnectError, createClient } from "@connectrpc/connect";
import { type Connection, type Endpoint, headersOf } from "./endpoint.js";
import { TenantryError } from "./errors.js";
import {
  type SessionDrop,
  type SessionInputs,
  type SessionPong,
  type SessionRenewal,
  type SessionRequest,
  type SessionResult,
  SessionService,
} from "./gen/tenantry/v1/session_pb.js";
import { processOf } from "./identity.js";
import type { Keeper } from "./keeper.js";
import { Lease } from "./lease.js";
import { oldNode } from "./oldnode.js";
import { Outbox, Read, type Request } from "./outbox.js";
import type { Terms } from "./rules.js";
import { toEntry, toExtra, toOffer, toTerms } from "./wire.js";

/** Silence counts in ticks and not in time, so that a blocked event loop blames no node. */
export const TICK_MS = 250;
const SILENT_TICKS = 4;
const DEAD_TICKS = 12;
/** A bit less than a tick, so that each tick pings. */
const PING_MS = 200;
/** After this many ticks without a call, a session leaves out every other ping. */
const REST_TICKS = 8;
/** That needs a lease that outlasts two ticks and a slow pong. */
const REST_LEASE_MS = 2 * TICK_MS + 200;
/** A larger jump of the wall clock may be a suspend, which the TTLs of copies did not count. */
const SUSPEND_MS = 1000;
/**
 * After MAX_UNHEARD requests without a response, reads gather until one comes, or for GATHER_MS. A
 * request costs a node far more than one more read in it. The last of them has a ping, because all
 * their reads may wait for the origin.
 */
const MAX_UNHEARD = 8;
const GATHER_MS = 20;
/** A longer time between two ticks means that the process was frozen. */
const FROZEN_MS = 2000;

export interface SessionListener {
  /** The state has changed. */
  changed(session: Session): void;
  ponged(session: Session, pong: SessionPong): void;
  /** The node spells a tenant differently. */
  spelled(tenant: string, spelling: string): void;
}

/** One stream to a node. It carries reads, and the drops and the lease of their copies. */
export class Session {
  readonly lease = new Lease();
  /** Undefined unless this package knows the rules of the node. */
  terms: Terms | undefined;
  /** The name of the node. It is empty until the first pong. */
  node = "";
  state: "opening" | "ready" | "draining" | "silent" | "closed" = "opening";
  /** The node follows a database, and has no proof from it. */
  unproven = false;
  /** The time of the last pong with such a proof. */
  provenAt = Number.NEGATIVE_INFINITY;
  /** The reason for the state "closed". */
  cause: unknown;
  /** The ticks for which the node has owed a pong and sent nothing. */
  quiet = 0;
  /** Its age in milliseconds if it ended with neither a word of its node nor silence, or 0. */
  cutAge = 0;
  #process = "";
  readonly #outbox = new Outbox();
  /** The receivers of drops, by the node's spelling of their tenant. */
  readonly #tenants = new Map<string, Keeper[]>();
  readonly #connection: Connection;
  #wake: (() => void) | undefined;
  #unheard = 0;
  #endGathering: (() => void) | undefined;
  readonly #began = performance.now();
  /** The last tick on the wall clock, which also runs while a machine is suspended. */
  #ticked = Date.now();
  /** The time at which the process last woke from a freeze. */
  #thawed = 0;

  constructor(
    readonly endpoint: Endpoint,
    token: string,
    private readonly listener: SessionListener,
  ) {
    const heard = () => {
      this.quiet = 0;
      this.#unheard = 0;
      this.#endGathering?.();
    };
    this.#connection = endpoint.connect(heard, (cause) => this.#fail(cause));
    this.#receive(token).catch((cause) => this.#fail(cause));
  }

  get answers(): boolean {
    return this.state === "ready" || this.state === "draining";
  }

  send(read: Request): void {
    if (this.state === "closed") read.settle(undefined);
    else this.#outbox.add(read);
    this.#flush();
  }

  /** Lets the callers of all open reads try elsewhere. */
  abandon(): void {
    this.#outbox.abandon();
  }

  /** Ends the drops for copies that are gone. */
  release(copies: Keeper): void {
    const { spelling } = copies;
    if (!spelling) return;
    const others = this.#tenants.get(spelling)?.filter((other) => other !== copies) ?? [];
    if (others.length > 0) this.#tenants.set(spelling, others);
    else if (this.#tenants.delete(spelling)) this.#outbox.release(spelling);
  }

  /** Must run every TICK_MS, with the ticks since the last call. */
  tick(idle: number): void {
    if (this.state === "closed") return;
    // A writer that waits for a full connection sends no ping, so its wait counts too.
    if (this.state === "opening" || this.lease.awaitsPong || !this.#wake) this.quiet++;
    if (this.node && Date.now() - this.#ticked > FROZEN_MS) this.#thawed = performance.now();
    this.#ticked = Date.now();
    // Connections often die during a freeze, so a new one is the better bet until a pong arrives.
    const limit = this.lease.renewed < this.#thawed ? SILENT_TICKS : DEAD_TICKS;
    if (this.quiet >= limit) this.close(new Error(`no answer in ${limit * TICK_MS} ms`));
    else if (this.quiet >= SILENT_TICKS && this.answers) this.#enter("silent");
    this.#outbox.tick();
    if (idle < REST_TICKS || !this.#maySkipPing()) this.#flush();
  }

  close(cause?: unknown): void {
    if (this.state === "closed") return;
    this.cause = cause;
    this.#enter("closed");
    this.#connection.close();
    this.#flush();
  }

  #maySkipPing(): boolean {
    const wasLastTick = performance.now() - this.lease.renewed < 1.5 * TICK_MS;
    return wasLastTick && this.lease.lengthMs >= REST_LEASE_MS;
  }

  #fail(cause: unknown): void {
    const byNode = ConnectError.from(cause).details.length > 0; // each of its errors has a reason
    if (this.state === "ready" && !byNode) this.cutAge = performance.now() - this.#began;
    this.close(cause);
  }

  #enter(state: Session["state"]): void {
    if (state === this.state) return;
    this.state = state;
    if (state === "closed") this.abandon();
    this.listener.changed(this);
  }

  /** Wakes the writer after this turn of the event loop, so that its reads share one request. */
  #flush(): void {
    if (this.#wake) setImmediate(this.#wake);
    this.#wake = undefined;
  }

  async *#requests(): AsyncGenerator<SessionRequest> {
    while (this.state !== "closed") {
      const isLast = this.#unheard === MAX_UNHEARD - 1;
      const due = isLast || performance.now() - this.lease.asked >= PING_MS;
      if (due || this.#outbox.hasWork) {
        yield this.#outbox.next(due ? this.lease.ping() : 0n);
        if (++this.#unheard >= MAX_UNHEARD) await this.#gather();
      } else {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
      }
    }
  }

  async #gather(): Promise<void> {
    let timer: NodeJS.Timeout | undefined;
    await new Promise<void>((resolve) => {
      this.#endGathering = resolve;
      timer = setTimeout(resolve, GATHER_MS).unref();
    });
    clearTimeout(timer);
    this.#endGathering = undefined;
  }

  async #receive(token: string): Promise<void> {
    const { session } = createClient(SessionService, this.#connection.transport);
    const onHeader = (header: Headers) => {
      this.#process = processOf(header);
    };
    const options = { headers: headersOf(token), onHeader };
    for await (const { events } of session(this.#requests(), options)) {
      for (const { what } of events) {
        if (this.state === "closed") return;
        if (what.case === "result") this.#result(what.value);
        else if (what.case === "drop") this.#drop(what.value);
        else if (what.case === "pong") this.#pong(what.value);
        else if (what.case === "inputs") this.#inputs(what.value);
        else if (what.case === "renewal") this.#renewal(what.value);
      }
      if (this.#outbox.hasWork) this.#flush();
    }
    this.close(new Error("the stream ended"));
  }

  #result(m: SessionResult): void {
    const id = Number(m.id);
    if (m.result?.error?.reason === "busy") this.#outbox.narrow();
    const read = this.#outbox.take(id);
    if (!(read instanceof Read)) {
      read?.settle(m);
      return;
    }
    const entry = toEntry(m.result, this.node);
    read.settle(entry);
    if (entry instanceof TenantryError) return;
    if (m.tenant) this.listener.spelled(read.tenant, m.tenant);

    const { kind, key } = read.item;
    const copies = this.#register(id, m.tenant || read.tenant, read.copies);
    copies?.put(kind, m.key || key, key, toOffer(m, entry, read.sent));
  }

  /** Lets the copies of a read get the tenant's events. It returns them if they may keep answers. */
  #register(id: number, tenant: string, copies: Keeper | undefined): Keeper | undefined {
    if (!copies || copies.closed || this.#outbox.isReleased(tenant, id)) return undefined;
    if (!copies.spelling) {
      copies.spelling = tenant;
      this.#tenants.set(tenant, [copies].concat(this.#tenants.get(tenant) ?? []));
    }
    return copies;
  }

  #inputs(m: SessionInputs): void {
    const id = Number(m.readId);
    const read = this.#outbox.peek(id);
    if (read instanceof Read) this.#register(id, m.tenant, read.copies);
    const extras = m.copies.map((copy) => toExtra(copy, this.node, this.lease.renewed));
    for (const copies of this.#tenants.get(m.tenant) ?? []) copies.add(extras);
  }

  #renewal(m: SessionRenewal): void {
    const now = performance.now();
    const all = this.#tenants.get(m.tenant);
    // The session has given up the tenant's reads, and renewals would keep it active.
    if (!all) this.#outbox.release(m.tenant);
    for (const copies of all ?? []) copies.renew(m, this.lease.renewed, now);
  }

  #drop({ tenant, kind, key, replacement }: SessionDrop): void {
    const entry = replacement && toEntry(replacement.result, this.node);
    const offer =
      entry && !(entry instanceof TenantryError)
        ? toOffer(replacement, entry, this.lease.renewed)
        : undefined;
    for (const copies of this.#tenants.get(tenant) ?? []) copies.drop(kind, key, offer);
  }

  #pong(pong: SessionPong): void {
    if (!pong.takesQuestions) throw oldNode(this.endpoint.url);
    this.endpoint.identity?.checkSession(pong.node, this.#process);
    const { skew } = this.lease;
    this.lease.renew(pong);
    if (this.lease.skew - skew > SUSPEND_MS) {
      for (const copies of [...this.#tenants.values()].flat()) copies.drop("", "");
    }
    this.node = pong.node;
    this.terms = toTerms(pong);
    this.unproven = pong.unproven;
    if (!pong.unproven) this.provenAt = this.lease.renewed;
    this.#enter(pong.draining ? "draining" : "ready");
    this.listener.ponged(this, pong);
  }
}
