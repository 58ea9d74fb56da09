import { performance } from "node:perf_hooks";
import { Code, ConnectError } from "@connectrpc/connect";
import { closed, type TenantryError, unavailable } from "./errors.js";
import { checkTimeout } from "./settings.js";
import type { CallOptions } from "./types.js";

/** No caller sees it. In a peak, a new error for each request would take much of the CPU time. */
const ENDED = new ConnectError("the call has ended", Code.Canceled);

/** One call of the application, over all its attempts. Times come from performance.now(). */
export class Call {
  readonly began = performance.now();
  readonly deadline: number;
  readonly traceparent: string;
  /** The error of a timeout names this. */
  waitsFor = "the token function";
  /** It has added to the budget for retries. */
  hasEarned = false;
  /** Set if a session has refused or lost its read. The next request is a retry. */
  lost: TenantryError | undefined;
  #ended = false;
  #abort: AbortController | undefined;

  constructor(
    readonly timeoutMs: number,
    traceparent = "",
  ) {
    this.deadline = this.began + timeoutMs;
    // The standard says to ignore an invalid trace context.
    this.traceparent = traceparent && /^[\da-f-]{55}$/.test(traceparent) ? traceparent : "";
  }

  get hasEnded(): boolean {
    return this.#ended;
  }

  /** After this time, it lets newer calls pass in a line. */
  get lateAt(): number {
    return this.began + this.timeoutMs / 4;
  }

  /** Throws if the caller no longer waits. */
  check(): void {
    if (this.#ended) throw closed();
  }

  /** Returns the controller of the next unary request. The end of the call aborts it. */
  attempt(): AbortController {
    this.check();
    this.#abort = new AbortController();
    return this.#abort;
  }

  end(): void {
    this.#ended = true;
    this.#abort?.abort(ENDED);
  }
}

/** Ends each call at its timeout, at its signal, or when the client closes. */
export class Calls {
  readonly #open = new Set<(error: unknown) => void>();
  #closed = false;

  constructor(private readonly timeoutMs: number) {}

  run<T>(options: CallOptions | undefined, work: (call: Call) => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const signal = options?.signal;
      signal?.throwIfAborted();
      if (this.#closed) throw closed();
      const call = new Call(
        checkTimeout(options?.timeoutMs ?? this.timeoutMs),
        options?.traceparent,
      );
      const finish = () => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", abort);
        this.#open.delete(fail);
      };
      const fail = (error: unknown) => {
        finish();
        reject(error);
        call.end();
      };
      const abort = () => fail(signal?.reason);
      // Sessions do not keep the process alive. This timer does.
      const timer = setTimeout(() => fail(timedOut(call)), call.timeoutMs);
      signal?.addEventListener("abort", abort);
      this.#open.add(fail);
      work(call).then((result) => {
        finish();
        resolve(result);
      }, fail);
    });
  }

  close(): void {
    this.#closed = true;
    for (const fail of this.#open) fail(closed());
  }
}

function timedOut({ waitsFor, timeoutMs }: Call) {
  const message = `no answer from ${waitsFor} in ${timeoutMs} ms; check it, or raise timeoutMs`;
  return unavailable("unreachable", message);
}
