import { performance } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import { parseValue } from "./documents.js";
import { closed, hasCode } from "./errors.js";
import type { Send } from "./failover.js";
import {
  WatchResponse_Change_Effect as Effect,
  type WatchResponse,
} from "./gen/tenantry/v1/cache_pb.js";
import type { Change, WatchEvent, WatchOptions } from "./types.js";
import { toFreshness, toMs, toText } from "./wire.js";

/** A watch reconnects after this time without a message. Nodes send one each second. */
const SILENCE_MS = 5000;
const MIN_RETRY_MS = 100;
const MAX_RETRY_MS = 5000;
/** A larger jump of the wall clock may be a sleep of the machine, which `began` does not count. */
const MIN_SLEEP_MS = 50;

const effects: Record<number, Change["effect"]> = {
  [Effect.SET]: "set",
  [Effect.REMOVED]: "removed",
  [Effect.CONFIRMED]: "confirmed",
};

/** A stream whose first message has arrived. */
interface Stream {
  began: number;
  /** How far the wall clock was ahead of the monotonic one at the last message. */
  skew: number;
  first: WatchResponse | undefined;
  rest: AsyncIterator<WatchResponse>;
  abort(): void;
}

/** Yields the events of a tenant from one stream after the other. `call` chooses the node. */
export async function* watch(
  tenant: string,
  options: WatchOptions,
  closing: AbortSignal,
  call: (send: Send<Stream>, signal: AbortSignal) => Promise<Stream>,
): AsyncGenerator<WatchEvent> {
  options.signal?.throwIfAborted();
  if (closing.aborted) throw closed();
  let position: Uint8Array = Buffer.from(options.from ?? "", "base64url");
  let stream: Stream | undefined;
  const ended = new AbortController();
  const { signal } = ended;
  const end = () => {
    ended.abort();
    stream?.abort();
  };
  for (const s of [closing, options.signal]) s?.addEventListener("abort", end);
  try {
    for (let pause = MIN_RETRY_MS; !signal.aborted; pause = Math.min(2 * pause, MAX_RETRY_MS)) {
      try {
        stream = await call(open(tenant, position, options), signal);
        for (let m = stream.first; m && !signal.aborted; m = await next(stream)) {
          const before = stream.skew;
          stream.skew = Date.now() - performance.now();
          if (stream.skew - before > MIN_SLEEP_MS) break; // its proofs would look too new
          [position, pause] = [m.position, MIN_RETRY_MS];
          const event = toEvent(m, stream.began);
          if (event && (event.type !== "proof" || options.proofs)) yield event;
        }
        stream.abort();
      } catch (error) {
        const passes = stream && hasCode(error, "unavailable", "resource_exhausted");
        if (!passes && !signal.aborted) throw error;
      }
      await sleep(pause, undefined, { signal }).catch(() => {});
    }
    options.signal?.throwIfAborted();
  } finally {
    for (const s of [closing, options.signal]) s?.removeEventListener("abort", end);
    end();
  }
}

function open(tenant: string, position: Uint8Array, options: WatchOptions): Send<Stream> {
  const request = {
    tenant,
    position,
    kinds: [options.kinds ?? []].flat(),
    keysOnly: options.keysOnly,
  };
  return async (endpoint, { headers, signal }) => {
    const began = performance.now();
    const skew = Date.now() - began;
    const controller = new AbortController();
    const abort = () => controller.abort();
    signal.addEventListener("abort", abort);
    const messages = endpoint.cache.watch(request, { headers, signal: controller.signal });
    const rest = messages[Symbol.asyncIterator]();
    const first: WatchResponse | undefined = (await rest.next()).value;
    return { began, skew, first, rest, abort };
  };
}

/** Returns undefined if the stream ends in any way. The next one repeats an error that lasts. */
async function next(stream: Stream): Promise<WatchResponse | undefined> {
  const timer = setTimeout(stream.abort, SILENCE_MS);
  const result = await stream.rest.next().catch(() => undefined);
  clearTimeout(timer);
  return result?.value;
}

function toEvent(m: WatchResponse, began: number): WatchEvent | undefined {
  const position = toText(m.position, "base64url");
  switch (m.what.case) {
    case "change": {
      const { kind, key, effect, value, freshness } = m.what.value;
      const json = toText(value);
      return {
        type: "change",
        kind,
        key,
        effect: effects[effect] ?? "invalidated",
        ...(json && { value: parseValue(json), json }),
        freshness: freshness && toFreshness(freshness, m.node),
        position,
      };
    }
    case "reset":
      return { type: "reset", position };
    case "proof": {
      const { age, elapsed } = m.what.value;
      const waited = Math.max(0, Math.ceil(performance.now() - began) - toMs(elapsed));
      return { type: "proof", ageMs: toMs(age) + waited, position };
    }
    default:
      return undefined;
  }
}
