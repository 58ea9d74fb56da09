import { performance } from "node:perf_hooks";
import type { SessionPong } from "./gen/tenantry/v1/session_pb.js";

/**
 * The pings of a session, and the lease that their pongs grant. A lease counts from its ping, so a
 * pong that waited for a blocked event loop grants nothing. It ends on either clock, because the
 * monotonic one stands still while a machine is suspended.
 */
export class Lease {
  #end = 0;
  #wallEnd = 0;
  /** The time of the latest ping. */
  asked = Number.NEGATIVE_INFINITY;
  /** The time of the latest ping that has its pong. */
  renewed = 0;
  #count = 0n;
  #open: { ping: bigint; sent: number; wall: number }[] = [];

  holds(now: number): boolean {
    return now < this.#end && Date.now() < this.#wallEnd;
  }

  /** How far the wall clock was ahead of the monotonic one at the latest renewal. */
  get skew(): number {
    return this.#wallEnd - this.#end;
  }

  /** The time from the latest answered ping to the end. */
  get lengthMs(): number {
    return this.#end - this.renewed;
  }

  get awaitsPong(): boolean {
    return this.#open.length > 0;
  }

  /** Returns the number of a ping that the caller sends now. */
  ping(): bigint {
    this.asked = performance.now();
    this.#open.push({ ping: ++this.#count, sent: this.asked, wall: Date.now() });
    return this.#count;
  }

  renew(pong: SessionPong): void {
    const ping = this.#open.find(({ ping }) => ping === pong.ping);
    if (!ping) return;
    this.#open = this.#open.filter(({ ping }) => ping > pong.ping);
    const ms = pong.leaseMs;
    this.renewed = ping.sent;
    this.#end = ping.sent + ms;
    this.#wallEnd = ping.wall + ms;
  }
}
