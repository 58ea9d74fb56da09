// Calls the services of this node with Connect's JSON. All addresses are relative to the page.

import { visit } from "./visit.svelte.js";

const callTimeout = 8000; // ms

/** CallError is an error of a call. Its code is Connect's, or "unreachable" without an answer. */
export class CallError extends Error {
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}

const codes = { 401: "unauthenticated", 403: "permission_denied", 404: "not_found" };

async function post(method, contentType, body, signal) {
  const headers = { "Content-Type": contentType, "Connect-Protocol-Version": "1" };
  const { token } = visit;
  if (token) headers.Authorization = `Bearer ${token}`;
  let res;
  try {
    res = await fetch(`./tenantry.v1.${method}`, { method: "POST", headers, body, signal });
  } catch (error) {
    if (signal?.aborted && signal.reason?.name !== "TimeoutError") throw error;
    throw unreachable();
  }
  const answer = res.ok ? {} : await res.json().catch(() => ({}));
  if (res.status >= 502 && !answer.code) throw unreachable(); // a proxy answered for the node
  visit.answered(res);
  if (res.ok) return res;
  if (token !== visit.token) throw new CallError("canceled", "The token changed.");
  throw fail(answer.code ?? codes[res.status] ?? "unavailable", answer);
}

function unreachable() {
  visit.lost();
  return new CallError("unreachable", "This node does not answer.");
}

function fail(code, { message, error }) {
  if (code === "unauthenticated") visit.refused();
  return new CallError(code, message ?? error ?? "This node sent an error without a text.");
}

/** call calls a method such as "ClusterService/GetTenant". */
export async function call(method, request = {}) {
  const signal = AbortSignal.timeout(callTimeout);
  const res = await post(method, "application/json", JSON.stringify(request), signal);
  return res.json().catch(() => Promise.reject(unreachable()));
}

/** stream yields the messages of a streaming method until it ends or the signal aborts it. */
export async function* stream(method, request, signal) {
  const body = new TextEncoder().encode(JSON.stringify(request));
  const envelope = new Uint8Array(5 + body.length);
  new DataView(envelope.buffer).setUint32(1, body.length);
  envelope.set(body, 5);
  const res = await post(method, "application/connect+json", envelope, signal);
  const reader = res.body.getReader();
  let buffer = new Uint8Array(0);
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const joined = new Uint8Array(buffer.length + value.length);
    joined.set(buffer);
    joined.set(value, buffer.length);
    buffer = joined;
    while (buffer.length >= 5) {
      const end = 5 + new DataView(buffer.buffer, buffer.byteOffset).getUint32(1);
      if (buffer.length < end) break;
      const message = JSON.parse(new TextDecoder().decode(buffer.subarray(5, end)) || "{}");
      const isLast = buffer[0] & 2;
      buffer = buffer.subarray(end);
      if (isLast) {
        if (message.error) throw fail(message.error.code, message.error);
        return;
      }
      yield message;
    }
  }
}

/** text decodes bytes, which JSON has in base64. */
export function text(base64) {
  return new TextDecoder().decode(Uint8Array.from(atob(base64 ?? ""), (c) => c.charCodeAt(0)));
}
