import { once } from "node:events";
import * as http2 from "node:http2";
import type { Socket } from "node:net";
import { performance } from "node:perf_hooks";
import type * as tls from "node:tls";
import { type Attempt, IDLE_MS, type Request, type Response, toHeaders } from "./http.js";

/** Most servers allow at least this many streams on a connection. */
const MAX_STREAMS = 100;
const WINDOW_BYTES = 4 << 20;
/** Bounds the buffers of a connection. With the default of 10, large responses refuse new streams. */
const MEMORY_MB = 1024;
/** How a node asks for a new connection, so that a load balancer can pick another node. */
const RECONNECT_HEADER = "tenantry-reconnect";
/** A younger connection ignores that. A proxy passes it on for each of its own connections. */
const MIN_AGE_MS = 10_000;

/** Without a response, the server has not seen the request. */
type Outcome = Response | "no http2" | "refused";

/** Starts HTTP/2 on a socket. */
export function startHttp2(origin: string, socket: Socket): http2.ClientHttp2Session {
  const h2 = http2.connect(origin, {
    createConnection: () => socket,
    settings: { enablePush: false, initialWindowSize: WINDOW_BYTES },
    maxSessionMemory: MEMORY_MB,
  });
  return h2.on("connect", () => h2.destroyed || h2.setLocalWindowSize(WINDOW_BYTES));
}

/** A TLS connection for requests. It keeps the process alive only while it has some. */
export class Http2Connection {
  readonly opened = performance.now();
  readonly #socket: tls.TLSSocket;
  #h2: http2.ClientHttp2Session | undefined;
  #streams = 0;
  #retired = false;
  #idle: NodeJS.Timeout | undefined;

  /** The socket must offer both versions of HTTP. `onRoom` runs when a request has ended. */
  constructor(
    origin: string,
    socket: tls.TLSSocket,
    onClose: () => void,
    private readonly onRoom: () => void,
  ) {
    this.#socket = socket;
    const retire = () => this.retire();
    socket.setMaxListeners(0); // each request waits for the handshake
    socket.on("error", retire).on("close", () => {
      clearTimeout(this.#idle);
      onClose();
    });
    socket.once("secureConnect", () => {
      if (socket.alpnProtocol !== "h2") return retire();
      this.#h2 = startHttp2(origin, socket);
      this.#h2.on("error", retire).on("goaway", retire).on("close", retire);
    });
  }

  get hasRoom(): boolean {
    const limit = this.#h2?.remoteSettings.maxConcurrentStreams ?? MAX_STREAMS;
    return !this.#retired && this.#streams < Math.min(limit, MAX_STREAMS);
  }

  async send(request: Request, { signal, onReuse }: Attempt): Promise<Outcome> {
    this.#streams++;
    this.#socket.ref();
    clearTimeout(this.#idle);
    let stream: http2.ClientHttp2Stream | undefined;
    try {
      if (this.#h2) onReuse?.(this.#socket);
      else await once(this.#socket, "secureConnect", { signal });
      const headers = { ...request.headers, ":method": request.method, ":path": request.path };
      stream = this.#h2?.request(headers, { signal, endStream: !request.body });
    } finally {
      if (!stream) {
        this.#retired = true; // also after a handshake that hangs
        this.#leave();
      }
    }
    if (!stream) return "no http2";
    stream.on("close", () => this.#leave());
    stream.on("response", (fields) => {
      const isOldEnough = performance.now() - this.opened >= MIN_AGE_MS;
      if (fields[RECONNECT_HEADER] && isOldEnough) this.retire();
    });
    if (request.body) stream.end(request.body);
    return responseOf(stream);
  }

  /** Takes no more requests, and closes after the open ones. */
  retire(): void {
    this.#retired = true;
    if (this.#streams === 0) this.close();
  }

  close(): void {
    this.#retired = true;
    this.#h2?.destroy();
    // Without waiting for a frozen node. The error ends the requests that wait for the handshake.
    this.#socket.destroy(this.#h2 ? undefined : new Error("the connection was closed"));
  }

  #leave(): void {
    this.#streams--;
    this.onRoom();
    if (this.#streams > 0) return;
    this.#socket.unref();
    if (this.#retired) this.close();
    else this.#idle = setTimeout(() => this.close(), IDLE_MS).unref();
  }
}

function responseOf(stream: http2.ClientHttp2Stream): Promise<Outcome> {
  const reset = () => new Error(`the stream was reset with code ${stream.rstCode}`);
  // A canceled stream ends like a complete one, and a part of a message may decode.
  async function* body() {
    yield* stream;
    if (stream.rstCode) throw reset();
  }
  return new Promise((resolve, reject) => {
    const onError = (error: Error) =>
      stream.rstCode === http2.constants.NGHTTP2_REFUSED_STREAM
        ? resolve("refused")
        : reject(error);
    const onClose = () => onError(reset());
    stream.on("error", onError).on("close", onClose);
    stream.on("response", (fields) => {
      stream.off("close", onClose);
      resolve({
        status: fields[":status"] ?? 0,
        header: toHeaders(fields),
        body: body(),
        discard: () => stream.destroy(),
      });
    });
  });
}
