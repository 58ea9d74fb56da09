import * as http from "node:http";
import * as https from "node:https";
import type { Socket } from "node:net";
import { performance } from "node:perf_hooks";
import type { ConnectionOptions } from "node:tls";
import { type Attempt, IDLE_MS, type Request, type Response, toHeaders } from "./http.js";
import { Http2Connection } from "./http2.js";

/** Bounds the requests that wait for their responses. Others wait for their turn. */
const MAX_OPEN = 256;
/** After a late answer, silence means little. For SLOW_MS, repeats wait SLOW_FACTOR times as long. */
const SLOW_MS = 5000;
const SLOW_FACTOR = 3;
/** A request that ends sooner without an answer says nothing about its connection. */
const MIN_SILENCE_MS = 100;
/** A server without HTTP/2 is asked again after this time. */
const HTTP1_MS = 60_000;
/** A proxy refuses the last requests of each connection that it retires. They go to the next. */
const MAX_REFUSALS = 8;

/**
 * The connections to one address, for all requests except sessions. It speaks HTTP/2 wherever TLS
 * offers it, because a load balancer with HTTP/2 toward the nodes may refuse HTTP/1.1.
 */
export class Pool {
  readonly #http2 = new Set<Http2Connection>();
  readonly #agent: http.Agent;
  /** Opens a connection for each request. */
  readonly #onceAgent: http.Agent;
  readonly #waiting = new Set<() => void>();
  #open = 0;
  #http1Until = 0;
  #slowUntil = 0;

  /** `patienceMs` is the silence on a used connection after which a request is repeated. */
  constructor(
    private readonly origin: string,
    private readonly to: { host: string; port: number },
    private readonly tls: ConnectionOptions | undefined,
    private readonly patienceMs: number,
  ) {
    const Agent = tls ? https.Agent : http.Agent;
    this.#agent = new Agent({ ...tls, keepAlive: true, timeout: IDLE_MS });
    this.#onceAgent = new Agent({ ...tls });
  }

  async send(request: Request, signal: AbortSignal): Promise<Response> {
    if (this.#open < MAX_OPEN) this.#open++;
    else await this.#awaitTurn(signal);
    try {
      return await this.#sendOrRepeat(request, signal);
    } finally {
      const [next] = this.#waiting;
      if (next) next();
      else this.#open--;
    }
  }

  close(): void {
    this.#agent.destroy();
    this.#onceAgent.destroy();
    for (const connection of this.#http2) connection.close();
  }

  #awaitTurn(signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const turn = () => {
        this.#waiting.delete(turn);
        resolve();
      };
      this.#waiting.add(turn);
      signal.addEventListener("abort", () => this.#waiting.delete(turn) && reject(signal.reason));
    });
  }

  /**
   * An idle connection may have died without a reset, for example while this process was frozen. So
   * if a used connection fails or stays silent, this also asks on a new one. The first attempt goes
   * on, because the node may only be slow.
   */
  async #sendOrRepeat(request: Request, signal: AbortSignal): Promise<Response> {
    const began = performance.now();
    const patience = this.patienceMs * (began < this.#slowUntil ? SLOW_FACTOR : 1);
    const first = childOf(signal);
    let timer: NodeJS.Timeout | undefined;
    let onReuse: Attempt["onReuse"];
    const silence = new Promise<undefined>((resolve) => {
      onReuse = (socket) => {
        timer ??= onSilence(socket, patience, () => resolve(undefined));
      };
    });
    const answer = this.#attempt(request, { signal: first.signal, onReuse });
    try {
      const response = await Promise.race([answer, silence]);
      if (response) return response;
    } catch (error) {
      if (!timer) throw error; // the connection was new
      if (signal.aborted) {
        if (performance.now() - began >= MIN_SILENCE_MS) this.#retire(began);
        throw error;
      }
    } finally {
      clearInterval(timer);
    }

    const second = childOf(signal);
    const repeated = this.#attempt(request, { signal: second.signal, newerThan: began });
    const [response, loser] = await Promise.any([
      answer.then((response) => [response, second] as const),
      repeated.then((response) => [response, first] as const),
    ]).catch(({ errors }) => {
      this.#retire(began);
      throw errors[1];
    });
    loser.abort();
    if (loser === first) this.#retire(began);
    else this.#slowUntil = performance.now() + SLOW_MS;
    return response;
  }

  /** Gives up the idle connections, and those with HTTP/2 that were opened before a time. */
  #retire(before: number): void {
    for (const socket of Object.values(this.#agent.freeSockets).flat()) socket?.destroy();
    for (const connection of this.#http2) if (connection.opened < before) connection.retire();
  }

  async #attempt(request: Request, attempt: Attempt): Promise<Response> {
    attempt.signal.throwIfAborted();
    for (let refusals = 0; this.tls && performance.now() >= this.#http1Until; refusals++) {
      const outcome = await this.#http2Connection(attempt).send(request, attempt);
      if (outcome === "no http2") this.#http1Until = performance.now() + HTTP1_MS;
      else if (outcome !== "refused") return outcome;
      else if (refusals === MAX_REFUSALS) throw new Error("the server refuses each stream");
    }
    return this.#sendHttp1(request, attempt);
  }

  #http2Connection({ newerThan = 0 }: Attempt): Http2Connection {
    for (const connection of this.#http2) {
      if (connection.hasRoom && connection.opened >= newerThan) return connection;
    }
    const connection = new Http2Connection(this.origin, { ...this.to, ...this.tls }, () =>
      this.#http2.delete(connection),
    );
    this.#http2.add(connection);
    return connection;
  }

  #sendHttp1({ body, ...request }: Request, attempt: Attempt): Promise<Response> {
    const agent = attempt.newerThan === undefined ? this.#agent : this.#onceAgent;
    const options = { ...this.to, ...request, agent, signal: attempt.signal };
    return new Promise((resolve, reject) => {
      const sent = (this.tls ? https : http).request(options, (res) =>
        resolve({
          status: res.statusCode ?? 0,
          header: toHeaders(res.headers),
          body: res,
          discard: () => res.destroy(),
        }),
      );
      sent.on("error", reject).end(body);
      if (sent.reusedSocket) sent.once("socket", (socket) => attempt.onReuse?.(socket));
    });
  }
}

/** Calls back whenever a socket has received nothing for a time, also no other HTTP/2 stream. */
function onSilence(socket: Socket, ms: number, callback: () => void): NodeJS.Timeout {
  let { bytesRead } = socket;
  const check = () => {
    if (socket.bytesRead === bytesRead) callback();
    bytesRead = socket.bytesRead;
  };
  // After a blocked event loop, timers run before the sockets are read.
  return setInterval(() => setImmediate(check), ms);
}

/** Returns a controller that a signal aborts too. The signal must not outlive its request. */
function childOf(signal: AbortSignal): AbortController {
  const child = new AbortController();
  if (signal.aborted) child.abort(signal.reason);
  else signal.addEventListener("abort", () => child.abort(signal.reason));
  return child;
}
