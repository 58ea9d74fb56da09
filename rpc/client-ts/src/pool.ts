import * as http from "node:http";
import * as https from "node:https";
import type { Socket } from "node:net";
import { performance } from "node:perf_hooks";
import { type ConnectionOptions, connect } from "node:tls";
import { Dials } from "./dials.js";
import { type Attempt, IDLE_MS, type Request, type Response, toHeaders } from "./http.js";
import { Http2Connection } from "./http2.js";
import { Sleepers } from "./line.js";
import { MIN_SILENCE_MS, OVERLOAD_MS, type Overload } from "./overload.js";
import { Window } from "./window.js";

/** After a late answer, silence means little. For SLOW_MS, repeats wait SLOW_FACTOR times as long. */
const SLOW_MS = 5000;
const SLOW_FACTOR = 3;
/** While requests wait for a connection, the pool looks this often whether it may dial. */
const REDIAL_MS = 50;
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
  readonly #dials: Dials;
  readonly #awaitTurn = new Sleepers();
  readonly #awaitConnection = new Sleepers();
  #redial: NodeJS.Timeout | undefined;
  readonly #window = new Window();
  /** The requests that wait for their responses. Others wait for their turn. */
  #open = 0;
  #http1Until = 0;
  /** The time of the last late answer. */
  #slow = Number.NEGATIVE_INFINITY;

  /** `patienceMs` is the silence on a used connection after which a request is repeated. */
  constructor(
    private readonly origin: string,
    private readonly to: { host: string; port: number },
    private readonly tls: ConnectionOptions | undefined,
    private readonly patienceMs: number,
    private readonly overload: Overload,
  ) {
    const Agent = tls ? https.Agent : http.Agent;
    this.#agent = new Agent({ ...tls, keepAlive: true, timeout: IDLE_MS });
    this.#onceAgent = new Agent({ ...tls });
    this.#dials = new Dials(overload, () => this.#awaitConnection.wake());
    this.#agent.on("free", () => this.#awaitConnection.wake());
    for (const agent of [this.#agent, this.#onceAgent]) {
      const dial = agent.createConnection.bind(agent);
      agent.createConnection = (...args) => this.#dials.watch(dial(...args) as Socket);
    }
  }

  async send(request: Request, signal: AbortSignal): Promise<Response> {
    const lateAt = performance.now() + this.patienceMs;
    if (this.#open < this.#window.limit) this.#open++;
    else await this.#awaitTurn.sleep(lateAt, signal);
    const sent = performance.now();
    let isAnswered = false;
    try {
      const response = await this.#sendOrRepeat(request, signal, lateAt);
      isAnswered = true;
      this.#dials.answered = performance.now();
      return response;
    } finally {
      this.#learn(sent, isAnswered, signal.aborted);
      this.#open--;
      while (this.#open < this.#window.limit && this.#awaitTurn.wake()) this.#open++;
    }
  }

  close(): void {
    this.#agent.destroy();
    this.#onceAgent.destroy();
    for (const connection of this.#http2) connection.close();
  }

  /** Adapts the window to the outcome of a request. */
  #learn(sent: number, isAnswered: boolean, isAborted: boolean): void {
    const now = performance.now();
    const isLate = now - sent > Math.max(this.patienceMs, MIN_SILENCE_MS);
    const lacksCpu = this.#dials.haveFailedLately && this.#dials.isAlive;
    const wasQueued = !isAnswered && isAborted && !this.#window.isOvertaken(sent);
    if (isLate && (lacksCpu || wasQueued)) this.#window.narrow(this.#open);
    else if (isAnswered) this.#window.answer(sent, now, isLate);
  }

  /**
   * An idle connection may have died without a reset, for example while this process was frozen. So
   * if a used connection fails or stays silent, this also asks on a new one. The first attempt goes
   * on, because the node may only be slow.
   */
  async #sendOrRepeat(request: Request, signal: AbortSignal, lateAt: number): Promise<Response> {
    const began = performance.now();
    const patience = this.patienceMs * (began - this.#slow < SLOW_MS ? SLOW_FACTOR : 1);
    const first = childOf(signal);
    let timer: NodeJS.Timeout | undefined;
    let onReuse: Attempt["onReuse"];
    let hasFailed = false;
    let hasHeard = () => false;
    // A slow node sends other answers, or takes no new connection in place of this one.
    const retireIfDead = () => {
      if (!hasHeard() && !this.#dials.haveFailedLately) this.#retire(began);
    };
    const silence = new Promise<undefined>((resolve) => {
      onReuse = (socket) => {
        const { bytesRead } = socket;
        hasHeard = () => socket.bytesRead > bytesRead;
        timer ??= onSilence(socket, patience, () => resolve(undefined));
      };
    });
    const answer = this.#attempt(request, { signal: first.signal, onReuse }, lateAt);
    try {
      const response = await Promise.race([answer, silence]);
      if (response) return response;
    } catch (error) {
      if (!timer) throw error; // the connection was new
      hasFailed = true;
      if (signal.aborted) {
        if (performance.now() - began >= MIN_SILENCE_MS) retireIfDead();
        throw error;
      }
    } finally {
      clearInterval(timer);
    }

    const isOverloaded = this.overload.lasts || performance.now() - this.#slow < OVERLOAD_MS;
    const isQueued = !hasFailed && this.#dials.answered > began;
    if (isOverloaded && (isQueued || !this.overload.budget.spend())) {
      return answer.catch((error) => {
        retireIfDead();
        throw error;
      });
    }
    const second = childOf(signal);
    const repeated = this.#attempt(request, { signal: second.signal, newerThan: began }, lateAt);
    const [response, loser] = await Promise.any([
      answer.then((response) => [response, second] as const),
      repeated.then((response) => [response, first] as const),
    ]).catch(({ errors }) => {
      retireIfDead();
      throw errors[1];
    });
    loser.abort();
    if (loser === first) retireIfDead();
    else this.#slow = performance.now();
    return response;
  }

  /** Gives up the idle connections, and those with HTTP/2 that were opened before a time. */
  #retire(before: number): void {
    for (const socket of Object.values(this.#agent.freeSockets).flat()) socket?.destroy();
    for (const connection of this.#http2) if (connection.opened < before) connection.retire();
  }

  async #attempt(request: Request, attempt: Attempt, lateAt: number): Promise<Response> {
    for (let refusals = 0; refusals <= MAX_REFUSALS; ) {
      attempt.signal.throwIfAborted();
      while (!this.#mayStart(attempt)) await this.#sleep(lateAt, attempt.signal);
      try {
        if (!this.#speaksHttp2) return await this.#sendHttp1(request, attempt);
        const connection = this.#freeHttp2(attempt) ?? this.#dialHttp2();
        const outcome = await connection.send(request, attempt);
        if (outcome === "no http2") this.#http1Until = performance.now() + HTTP1_MS;
        else if (outcome === "refused") refusals++;
        else return outcome;
      } catch (error) {
        // An overloaded node refuses new connections, and goes on with the open ones.
        const isRefused = (error as { code?: string }).code === "ECONNREFUSED";
        if (!isRefused || !this.#dials.isAlive || attempt.newerThan !== undefined) throw error;
        await this.#sleep(lateAt, attempt.signal);
      }
    }
    throw new Error("the server refuses each stream");
  }

  get #speaksHttp2(): boolean {
    return this.tls !== undefined && performance.now() >= this.#http1Until;
  }

  /** Reports whether an attempt has a free connection, or may dial. */
  #mayStart(attempt: Attempt): boolean {
    const isIdle = (sockets: Socket[] | undefined) => sockets?.some((socket) => !socket.destroyed);
    const hasConnection = this.#speaksHttp2
      ? this.#freeHttp2(attempt) !== undefined
      : attempt.newerThan === undefined && Object.values(this.#agent.freeSockets).some(isIdle);
    let mustWait = false;
    try {
      mustWait = !hasConnection && !this.#dials.hasRoom();
      return !mustWait;
    } finally {
      if (!mustWait) this.#awaitConnection.wake(); // the next one may fare the same
    }
  }

  #sleep(lateAt: number, signal: AbortSignal): Promise<void> {
    if (!this.#redial) this.#wakeLater();
    return this.#awaitConnection.sleep(lateAt, signal);
  }

  #wakeLater(): void {
    this.#redial = setTimeout(() => {
      this.#redial = undefined;
      if (this.#awaitConnection.wake()) this.#wakeLater();
    }, REDIAL_MS).unref();
  }

  #freeHttp2({ newerThan = 0 }: Attempt): Http2Connection | undefined {
    for (const connection of this.#http2) {
      if (connection.hasRoom && connection.opened >= newerThan) return connection;
    }
    return undefined;
  }

  #dialHttp2(): Http2Connection {
    const socket = connect({ ...this.to, ...this.tls, ALPNProtocols: ["h2", "http/1.1"] });
    this.#dials.watch(socket);
    const connection = new Http2Connection(
      this.origin,
      socket,
      () => this.#http2.delete(connection),
      () => this.#awaitConnection.wake(),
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
