import { performance } from "node:perf_hooks";
import { describe } from "./diagnosis.js";
import { Endpoint, headersOf } from "./endpoint.js";
import type { Ring, RingMember } from "./gen/tenantry/v1/cluster_pb.js";
import { Identity } from "./identity.js";
import type { OverloadBudget } from "./overload.js";
import type { Session } from "./session.js";
import type { Settings } from "./settings.js";
import type { Warnings } from "./warnings.js";
import { xxhash64 } from "./xxhash.js";

const ALGORITHM = "consistent-1.1+1/xxhash64/";
const RING_TIMEOUT_MS = 2000;
const RING_PAUSE_MS = 500;
/** Bounds the tenants whose owners and spellings the client remembers. */
const MAX_REMEMBERED = 100_000;

export interface Member {
  name: string;
  /** Undefined if the address cannot lead to the member from here. */
  endpoint: Endpoint | undefined;
}

/** The addresses of a cluster, and the owners of each tenant. Ownership is only advice. */
export class Cluster {
  /** In random order, so that clients spread over them. */
  readonly configured: Endpoint[] = [];
  members: Member[] = [];
  /** Set it if a member may have restarted or moved. The epoch does not show that. */
  doubted = false;
  /** The ring comes from a member, and no configured address has answered since. */
  secondhand = false;
  #ring: Ring | undefined;
  #loading: AbortController | undefined;
  #nextLoad = 0;
  readonly #epochs = new WeakMap<Session, bigint>();
  readonly #owners = new Map<string, Member[]>();
  readonly #spellings = new Map<string, string>();

  constructor(
    private readonly settings: Settings,
    private readonly warnings: Warnings,
    private readonly overloads: OverloadBudget,
    private readonly onChange: () => void,
  ) {
    for (const url of settings.urls) {
      const place = Math.floor(Math.random() * (this.configured.length + 1));
      this.configured.splice(place, 0, new Endpoint(url, url, settings, overloads));
    }
  }

  get awaitsFirstRing(): boolean {
    return this.#loading !== undefined && this.#nextLoad === 0;
  }

  get endpoints(): Endpoint[] {
    return [...this.configured, ...this.members.flatMap((member) => member.endpoint ?? [])];
  }

  /** Returns the owners of a tenant, the primary first. */
  owners(tenant: string): Member[] {
    if (!this.#ring || this.members.length === 0) return [];
    let found = this.#owners.get(tenant);
    if (!found) {
      const { partitions, replicas, owners } = this.#ring;
      const first = Number(xxhash64(this.#spelling(tenant)) % BigInt(partitions)) * replicas;
      found = owners.slice(first, first + replicas).flatMap((i) => this.members[i] ?? []);
      remember(this.#owners, tenant, found);
    }
    return found;
  }

  #spelling(tenant: string): string {
    return this.#spellings.get(tenant) ?? tenant;
  }

  learnSpelling(tenant: string, spelling: string): void {
    if (this.#spelling(tenant) === spelling) return;
    remember(this.#spellings, tenant, spelling);
    this.#owners.delete(tenant);
  }

  /** Reports whether the ring of a session counts more than the rings of members. */
  isAuthority(session: Session): boolean {
    return session.state === "ready" && this.configured.includes(session.endpoint);
  }

  /** Loads the ring if a pong shows a new one. A node that keeps disagreeing is asked only once. */
  async follow(session: Session, epoch: bigint, token: string): Promise<void> {
    if (!this.settings.route || epoch === 0n || this.#loading) return;
    if (epoch === this.#ring?.epoch) this.#epochs.set(session, epoch);
    const knowsBetter = this.secondhand && this.isAuthority(session);
    if (this.#epochs.get(session) === epoch && !this.doubted && !knowsBetter) return;
    if (performance.now() < this.#nextLoad) return;

    const { endpoint } = session;
    this.#loading = new AbortController();
    const { signal } = this.#loading;
    try {
      const options = { headers: headersOf(token), signal, timeoutMs: RING_TIMEOUT_MS };
      const { ring } = await endpoint.cluster.getRing({}, options);
      if (ring) this.#adopt(ring, session);
      this.#epochs.set(session, epoch);
      this.doubted = false;
    } catch (cause) {
      if (signal.aborted) return;
      const problem = `cannot read the ring at ${endpoint.url}, so reads may take a hop`;
      // One failure proves nothing: an application often blocks its event loop while it starts.
      const again = this.#nextLoad > 0;
      if (again && !this.#ring)
        this.warnings.warn("ring", endpoint, `${problem}: ${describe(cause)}`);
    }
    this.#loading = undefined;
    this.#nextLoad = performance.now() + RING_PAUSE_MS;
    this.onChange();
  }

  close(): void {
    this.#loading?.abort();
    for (const endpoint of this.endpoints) endpoint.close();
  }

  #adopt(ring: Ring, { endpoint: from, node }: Session): void {
    const before = this.endpoints;
    const known = ring.algorithm.startsWith(ALGORITHM) && ring.partitions > 0;
    if (!known) {
      const problem = `${from.url} has a newer kind of ring, so reads may take a hop`;
      this.warnings.warn("ring", from, `${problem}; upgrade this package`);
    }
    const alone = this.configured.includes(from) && ring.members.every((m) => m.name === node);
    const members = known && !alone ? ring.members : [];
    this.members = members.map((m) => ({ name: m.name, endpoint: this.#locate(m, from) }));
    this.#ring = ring;
    this.secondhand = !this.configured.includes(from);
    this.#owners.clear();
    const after = new Set(this.endpoints);
    for (const endpoint of before) if (!after.has(endpoint)) endpoint.close();
  }

  #locate(member: RingMember, from: Endpoint): Endpoint | undefined {
    const text = `${from.address.protocol}//${member.rpcAddress}`;
    const url = URL.canParse(text) ? new URL(text) : undefined;
    // The loopback address of another machine would send the token to a stranger on this one.
    if (!url || (isLoopback(url) && !isLoopback(from.configured))) {
      this.warnings.outOfReach(from, text, "the address is not valid on this machine");
      return undefined;
    }
    const configured = this.configured.find((e) => e.url === url.origin);
    if (configured) return configured;
    let endpoint = this.members.find((m) => m.name === member.name)?.endpoint;
    if (endpoint?.url !== url.origin) {
      endpoint = new Endpoint(url, from.configured, this.settings, this.overloads);
    }
    endpoint.identity = new Identity(member);
    return endpoint;
  }
}

function remember<T>(map: Map<string, T>, tenant: string, value: T): void {
  if (map.size >= MAX_REMEMBERED) map.clear();
  map.set(tenant, value);
}

function isLoopback(url: URL): boolean {
  return /^(localhost|127(\.\d+){3}|0\.0\.0\.0|\[::1?\])$/.test(url.hostname);
}
