import type { Socket } from "node:net";
import { performance } from "node:perf_hooks";
import { TLSSocket } from "node:tls";
import { OVERLOAD_MS, type Overload } from "./overload.js";
import { RetryBudget } from "./retrybudget.js";

/** Bounds the dials to an address, with their handshakes. */
const MAX_DIALS = 4;
/** A dial that hangs counts for this time, because a load balancer may have a better node. */
const TURN_MS = 500;
/** This many dials may fail: at once, and then in each second. Further ones are not tried. */
const MAX_FAILED = 20;
const ALIVE_MS = 1000;

/** Bounds the new connections to one address. A handshake costs a node far more than a call. */
export class Dials {
  /** The time of the last response. */
  answered = Number.NEGATIVE_INFINITY;
  #lastFailure: unknown;
  #failed = Number.NEGATIVE_INFINITY;
  readonly #failures = new RetryBudget(MAX_FAILED, MAX_FAILED);
  /** The dials in progress, with the time at which each began. */
  readonly #turns = new Map<Socket, number>();
  readonly #open = new Set<Socket>();

  /** `onChange` runs when a dial has ended. */
  constructor(
    private readonly overload: Overload,
    private readonly onChange: () => void,
  ) {}

  /** Reports whether the address has connections that get answers. */
  get isAlive(): boolean {
    return this.#open.size > 0 && performance.now() - this.answered < ALIVE_MS;
  }

  get haveFailedLately(): boolean {
    return performance.now() - this.#failed < OVERLOAD_MS;
  }

  /** Reports whether a dial may begin. It throws if dials fail, and no open connection may do. */
  hasRoom(): boolean {
    if (!this.#failures.allows()) {
      if (this.isAlive) return false;
      throw this.#lastFailure;
    }
    const now = performance.now();
    return [...this.#turns.values()].filter((began) => now - began < TURN_MS).length < MAX_DIALS;
  }

  /** Counts a socket that has begun to connect. */
  watch(socket: Socket): Socket {
    const endTurn = () => {
      this.#turns.delete(socket);
      this.onChange();
    };
    let hasFailed = false;
    const fail = (error: Error & { code?: string }) => {
      if (hasFailed || socket.bytesRead > 0) return;
      if (!/^(ECONN|EPIPE|ETIMEDOUT)/.test(error.code ?? "")) return;
      hasFailed = true;
      this.#open.delete(socket);
      this.#failures.waste();
      this.#failed = performance.now();
      this.#lastFailure = error;
      if (this.isAlive || error.code !== "ECONNREFUSED") this.overload.note(); // or it is gone
    };
    this.#turns.set(socket, performance.now());
    socket.once(socket instanceof TLSSocket ? "secureConnect" : "connect", () => {
      this.#open.add(socket);
      endTurn();
    });
    socket.on("error", fail);
    socket.on("end", () =>
      fail(Object.assign(new Error("socket hang up"), { code: "ECONNRESET" })),
    );
    return socket.on("close", () => {
      this.#open.delete(socket);
      endTurn();
    });
  }
}
