import type { Entry, Input } from "./entry.js";
import type { Offer } from "./keeper.js";
import type { Freshness } from "./types.js";
import { toText } from "./wire.js";

// A hit sets both marks. An eviction clears the first, and a renewal the second.
export const HIT_SINCE_EVICTION = 1;
export const HIT_SINCE_RENEWAL = 2;
export const HIT = HIT_SINCE_EVICTION | HIT_SINCE_RENEWAL;

/** An entry or a roster in the near cache. It has few members: a process may have millions. */
export class Copy implements Input {
  parsed: unknown;
  expires = 0;
  marks = 0;
  verified = 0;
  json: string | undefined;
  /** The version, the token's bytes, and the node if the read took a hop, in one flat string. */
  readonly stamp: string;
  readonly digest: bigint;

  constructor({ entry, token, digest }: Offer, sessionNode: string) {
    const { version = "", node } = entry.freshness;
    this.digest = digest;
    const hop = node === sessionNode ? "" : node;
    this.stamp = [version, hop, token && toText(token, "latin1")].join("\n");
  }

  toEntry(now: number, sessionNode: string): Entry {
    const { stamp } = this;
    const first = stamp.indexOf("\n");
    const second = stamp.indexOf("\n", first + 1);
    const freshness: Freshness = {
      state: "fresh",
      source: "near",
      ageMs: Math.ceil(now - this.verified),
      node: stamp.slice(first + 1, second) || sessionNode,
      version: stamp.slice(0, first) || undefined,
      token: Buffer.from(stamp.slice(second + 1), "latin1").toString("base64url"),
    };
    return { json: this.json, freshness };
  }
}
