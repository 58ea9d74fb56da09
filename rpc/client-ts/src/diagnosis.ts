// Turns the failure of a request into an error that names the address and the next step.

import { fromBinary } from "@bufbuild/protobuf";
import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { DurationSchema } from "@bufbuild/protobuf/wkt";
import { Code, ConnectError, type Interceptor } from "@connectrpc/connect";
import { codeToString } from "@connectrpc/connect/protocol-connect";
import { type ErrorCode, errorCode, knowsChange, TenantryError, unavailable } from "./errors.js";
import { KnowledgeSchema } from "./gen/tenantry/v1/cache_pb.js";
import { FreshnessSchema } from "./gen/tenantry/v1/freshness_pb.js";
import { toFreshness, toMs, toText } from "./wire.js";

const CHECK_PORT = "use the rpc port of a node (7070 by default), or check the proxy's route";

/** Marks the responses of the admin port, and has the address of the rpc port. */
const ADMIN_HEADER = "tenantry-rpc-address";

/** The admin port answers the calls of the console, but has no sessions. */
export const refuseAdminPort: Interceptor = (next) => async (request) => {
  const response = await next(request);
  if (!response.header.has(ADMIN_HEADER)) return response;
  throw new ConnectError("the admin port", Code.Unavailable, response.header);
};

export function diagnose(url: string, cause: unknown): TenantryError {
  if (cause instanceof TenantryError) return cause;
  const error = ConnectError.from(cause);
  const reason = firstField(error, "google.rpc.ErrorInfo"); // each error of a node has one
  if (!reason && isRefusal(error)) {
    return unavailable("busy", `${url} is overloaded; try again later, or add a node`, cause);
  }
  if (!reason || error.code === Code.Unimplemented || error.metadata.has(ADMIN_HEADER)) {
    return unavailable("unreachable", `${url} ${explain(url, error)}`, cause);
  }
  const code = errorCode(codeToString(error.code));
  const delay = firstField(error, "google.rpc.RetryInfo");
  const [freshness] = error.findDetails(FreshnessSchema);
  const diagnosed = new TenantryError(code, advise(url, code, error.rawMessage), {
    reason: toText(reason),
    retryAfterMs: delay && toMs(fromBinary(DurationSchema, delay)),
    freshness: freshness && toFreshness(freshness),
  });
  const [knowledge] = error.findDetails(KnowledgeSchema);
  if (knowledge) knowsChange.set(diagnosed, knowledge.ofChange);
  return diagnosed;
}

/** Reports whether a node has refused a request before it knew the protocol. */
function isRefusal({ code, metadata }: ConnectError): boolean {
  const isJson = metadata.get("content-type") === "application/json";
  return code === Code.Unavailable && isJson && metadata.has("retry-after");
}

/** Adds the address and the next step to a node's message about the token. */
export function advise(url: string, code: ErrorCode, message: string): string {
  if (code !== "unauthenticated") return message;
  return `${url}: ${message}; set the option token to a valid token ("tenantry token new" makes one)`;
}

/** Says why a session did not open at an address that may answer other calls. */
export function explainSession(cause: unknown): string {
  if (cause instanceof TenantryError) return cause.message;
  return `${describe(cause)}; a proxy on the way must pass HTTP/2 streams in both directions`;
}

/** Reports whether a session failed for a reason that also stops all other calls. */
export function isOutage(cause: unknown): boolean {
  const error = ConnectError.from(cause);
  if (error.details.length > 0) return true;
  return /ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UNREACH/.test(describe(error));
}

/** Returns one line with the message, and the code of the system if there is one. */
export function describe(cause: unknown): string {
  const error = ConnectError.from(cause);
  let code: unknown;
  for (let e: unknown = error; e instanceof Error; e = e.cause) code = "code" in e && e.code;
  const text = error.rawMessage.replace(/\s+/g, " ").trim().slice(0, 200);
  if (typeof code !== "string" || text.includes(code)) return text || codeToString(error.code);
  // The texts of OpenSSL only repeat their code.
  return text && !code.startsWith("ERR_SSL_") ? `${code}: ${text}` : code;
}

function explain(url: string, error: ConnectError): string {
  const text = describe(error);
  const plain = url.startsWith("http:");
  const rpc = error.metadata.get(ADMIN_HEADER);
  if (rpc !== null) return `is the admin port of a node; use its rpc port, ${rpc.slice(0, 100)}`;
  if (/wrong.version.number|packet.length.too.long/i.test(text)) {
    return "does not speak TLS; use an http:// URL";
  }
  if (text.includes("needs https")) return "needs TLS; use an https:// URL";
  if (/certificate|CERT/.test(text)) {
    return `failed the TLS handshake (${text}); check the host name and the option tls (ca, cert, key)`;
  }
  if (plain && text === "HTTP 400")
    return "answered HTTP 400 and may need TLS; use an https:// URL";
  if (error.metadata.get("content-type")?.includes("html")) {
    return `answered with an HTML page (${text}); ${CHECK_PORT}`;
  }
  if (error.code === Code.Unauthenticated) {
    return `refused the call (${text}); set the option token, and ${CHECK_PORT}`;
  }
  if (!error.cause || text.startsWith("HPE_")) {
    return `did not answer like a node (${text}); ${CHECK_PORT}`;
  }
  const tls = plain && /ECONNRESET|EPIPE/.test(text) ? ", and whether it needs https://" : "";
  return `is unreachable (${text}); check that a node runs at this address${tls}`;
}

/** Returns field 1 of a detail. The package needs nothing else of google.rpc. */
function firstField(error: ConnectError, type: string): Uint8Array | undefined {
  for (const detail of error.details) {
    if (!("type" in detail) || detail.type !== type) continue;
    for (const reader = new BinaryReader(detail.value); reader.pos < reader.len; ) {
      const [field, wireType] = reader.tag();
      if (field === 1 && wireType === WireType.LengthDelimited) return reader.bytes();
      reader.skip(wireType);
    }
  }
  return undefined;
}
