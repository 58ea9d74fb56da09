import * as net from "node:net";
import * as tls from "node:tls";
import { createClient, type Transport } from "@connectrpc/connect";
import type { UniversalClientRequest } from "@connectrpc/connect/protocol";
import { createTransport } from "@connectrpc/connect/protocol-connect";
import { createConnectTransport } from "@connectrpc/connect-node";
import { refuseAdminPort } from "./diagnosis.js";
import { CacheService } from "./gen/tenantry/v1/cache_pb.js";
import { ClusterService } from "./gen/tenantry/v1/cluster_pb.js";
import { DecisionService } from "./gen/tenantry/v1/decision_pb.js";
import { EntitlementService } from "./gen/tenantry/v1/entitlement_pb.js";
import type { Request, Response } from "./http.js";
import { startHttp2 } from "./http2.js";
import type { Identity } from "./identity.js";
import { Overload, type OverloadBudget } from "./overload.js";
import { Pool } from "./pool.js";
import type { Settings } from "./settings.js";

export const MAX_RESPONSE_BYTES = 256 << 20;
/** A request is repeated after this silence, or after a quarter of a shorter timeout. */
const PATIENCE_MS = 1000;

/** An address of a node or a proxy, with its pool of connections for unary calls and watches. */
export class Endpoint {
  readonly url: string;
  readonly cache;
  readonly cluster;
  readonly entitlement;
  readonly decisions;
  readonly overload: Overload;
  /** Unary calls prefer other addresses until this time. */
  avoidUntil = 0;
  /** Undefined for a configured address, where any process may answer. */
  identity: Identity | undefined;
  readonly #to: { host: string; port: number };
  readonly #tls: tls.ConnectionOptions | undefined;
  readonly #pool: Pool;

  /** The certificate must name the host of `configured`. A member's own address may be any. */
  constructor(
    readonly address: URL,
    readonly configured: URL,
    settings: Settings,
    budget: OverloadBudget,
  ) {
    this.overload = new Overload(budget);
    this.url = address.href.replace(/\/+$/, "");
    if (address.protocol === "https:") {
      // A final dot is only for DNS. Nodes refuse it in a handshake.
      const name = (settings.servername ?? hostOf(configured)).replace(/\.$/, "");
      this.#tls = {
        secureContext: settings.secureContext,
        servername: net.isIP(name) ? "" : name,
        checkServerIdentity: (_, certificate) => tls.checkServerIdentity(name, certificate),
      };
    }
    this.#to = { host: hostOf(address), port: Number(address.port || (this.#tls ? 443 : 80)) };
    const patience = Math.min(PATIENCE_MS, settings.timeoutMs / 4);
    this.#pool = new Pool(address.origin, this.#to, this.#tls, patience, this.overload);
    const transport = createTransport({
      ...this.#common(),
      httpClient: (request) => this.#call(request),
      interceptors: [refuseAdminPort],
      useBinaryFormat: true,
      sendCompression: null,
      compressMinBytes: 0,
      writeMaxBytes: MAX_RESPONSE_BYTES,
    });
    this.cache = createClient(CacheService, transport);
    this.cluster = createClient(ClusterService, transport);
    this.decisions = createClient(DecisionService, transport);
    this.entitlement = createClient(EntitlementService, transport);
  }

  /** Sends a GET to a REST route. */
  get(route: string, headers: Record<string, string>, signal: AbortSignal): Promise<Response> {
    return this.#send({ method: "GET", path: this.#path(this.url + route), headers }, signal);
  }

  /** Opens an HTTP/2 connection for one stream. It does not keep the process alive. */
  connect(onBytes: () => void, onEnd: (cause: unknown) => void): Connection {
    const { origin } = this.address;
    const socket = this.#tls
      ? tls.connect({ ...this.#to, ...this.#tls, ALPNProtocols: ["h2"] })
      : net.connect(this.#to);
    socket.unref();
    const h2 = startHttp2(origin, socket).on("error", onEnd);
    const transport = createConnectTransport({
      ...this.#common(),
      httpVersion: "2",
      sessionManager: {
        authority: origin,
        request: async (method, path, headers) =>
          h2.request({ ...headers, ":method": method, ":path": path }).on("error", onEnd),
        notifyResponseByteRead: onBytes,
      },
    });
    const close = () => {
      h2.destroy();
      socket.destroy(); // without waiting for a frozen node
    };
    return { transport, close };
  }

  close(): void {
    this.#pool.close();
  }

  /** Sends a request of Connect, which has one message and always a signal. */
  async #call({ url, method, header, body, signal }: UniversalClientRequest) {
    const parts: Uint8Array[] = [];
    for await (const part of body ?? []) parts.push(part);
    const headers = Object.fromEntries(header);
    const request = { method, path: this.#path(url), headers, body: Buffer.concat(parts) };
    const response = await this.#send(request, signal as AbortSignal);
    return { ...response, trailer: new Headers() };
  }

  async #send(request: Request, signal: AbortSignal): Promise<Response> {
    const response = await this.#pool.send(request, signal);
    try {
      this.identity?.checkHeader(response.header);
    } catch (error) {
      response.discard();
      throw error;
    }
    return response;
  }

  #path(url: string): string {
    return url.slice(this.address.origin.length);
  }

  #common() {
    // Responses are small, so compression costs more than it saves.
    return { baseUrl: this.url, acceptCompression: [], readMaxBytes: MAX_RESPONSE_BYTES };
  }
}

export interface Connection {
  transport: Transport;
  close(): void;
}

export function headersOf(token: string, traceparent = ""): Record<string, string> {
  return {
    ...(token && { authorization: `Bearer ${token}` }),
    ...(traceparent && { traceparent }),
  };
}

function hostOf(url: URL): string {
  return url.hostname.replace(/^\[|\]$/g, "");
}
