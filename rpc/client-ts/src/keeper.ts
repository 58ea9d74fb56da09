import type { Entry } from "./entry.js";

/** An entry that a node lets the client keep. Its time counts from `since`. */
export interface Offer {
  entry: Entry;
  since: number;
  keepMs: number;
  /** The bytes of the entry's token. */
  token: Uint8Array | undefined;
  /** Names the copy in renewals, unless it is 0. */
  digest: bigint;
}

/** An entry or a roster that no call has asked for. */
export interface Extra {
  kind: string;
  key: string;
  toOffer(): Offer;
}

/** New times for the copies with some digests, which are in ascending order. */
export interface Renewal {
  digests: readonly bigint[];
  agesMs: readonly number[];
  keepMs: readonly number[];
}

/** Takes the events that a session receives for one tenant. */
export interface Keeper {
  readonly closed: boolean;
  /** It takes copies that no call has asked for. */
  readonly hasRoom: boolean;
  /** The node's spelling of the tenant. The session sets it with the first answer. */
  spelling: string;
  /** Takes the result of a read for `asked`, which the node spells `key`. */
  put(kind: string, key: string, asked: string, offer: Offer): void;
  /** Takes the extras without a valid copy, while it has room. */
  add(extras: readonly Extra[]): void;
  /** Lets copies last longer. Their new times count from `since`. */
  renew(renewal: Renewal, since: number, now: number): void;
  /** Deletes or replaces a copy. Without a kind, it deletes all. */
  drop(kind: string, key: string, replacement?: Offer): void;
}
