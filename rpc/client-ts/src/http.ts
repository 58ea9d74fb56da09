// The requests and responses that both versions of HTTP have in common.

import type { IncomingHttpHeaders } from "node:http";
import type { Socket } from "node:net";

/** A connection without requests closes after this time. */
export const IDLE_MS = 30_000;

/** A request without side effects. */
export interface Request {
  method: string;
  /** With the query. */
  path: string;
  headers: Record<string, string>;
  body?: Uint8Array;
}

export interface Response {
  status: number;
  header: Headers;
  body: AsyncIterable<Uint8Array>;
  /** Ends a response whose body nobody reads. */
  discard(): void;
}

/** One attempt to send a request. */
export interface Attempt {
  /** Also ends the body of the response. */
  signal: AbortSignal;
  /** Excludes connections that were opened before this time. */
  newerThan?: number;
  /** Runs if the request goes out on a connection that was open already. */
  onReuse?(socket: Socket): void;
}

export function toHeaders(fields: IncomingHttpHeaders): Headers {
  const header = new Headers();
  for (const [name, value] of Object.entries(fields)) {
    if (!name.startsWith(":")) header.set(name, String(value));
  }
  return header;
}
