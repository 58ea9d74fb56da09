import { performance } from "node:perf_hooks";
import type { Budget } from "./budget.js";
import type { Call } from "./calls.js";
import type { Cluster, Member } from "./cluster.js";
import { TenantCopies } from "./copies.js";
import { describe, explainSession, isOutage } from "./diagnosis.js";
import type { Endpoint } from "./endpoint.js";
import type { SessionPong } from "./gen/tenantry/v1/session_pb.js";
import type { OverloadBudget } from "./overload.js";
import type { RetryBudget } from "./retrybudget.js";
import { Session, type SessionListener } from "./session.js";
import type { Stats } from "./types.js";
import type { Warnings } from "./warnings.js";

const MIN_REDIAL_MS = 100;
/** It is short, because a node takes far fewer calls without sessions. */
const MAX_REDIAL_MS = 2000;
// A call waits this many ticks for a new session, before it takes a slower way.
const MEMBER_PATIENCE = 2;
const CONFIGURED_PATIENCE = 4;
/** More than the time in which all nodes lose their proofs if the database fails. */
const PROOF_SKEW_MS = 2000;

/** The parts of a client that all its tokens share. */
export interface Shared {
  cluster: Cluster;
  budget: Budget;
  warnings: Warnings;
  stats: Stats;
  retries: RetryBudget;
  overloads: OverloadBudget;
}

/** The latest session to an address. */
interface Link {
  session: Session;
  /** Counts the sessions in a row that got no pong. */
  failures: number;
  redialAt: number;
  /** A unary call worked while this session tried to open. */
  reachable?: boolean;
  /** The `cutAge` of the session before this one. */
  lastCutAge: number;
}

/** The sessions and copies of one token. It chooses the session for each tenant. */
export class Router implements SessionListener {
  readonly tenants = new Map<string, TenantCopies>();
  /** The ticks since the last call with this token. */
  idle = 0;
  readonly #links = new Map<Endpoint, Link>();
  readonly #waiting = new Set<() => void>();
  #moved = false;

  /** A router that is not enabled opens no sessions. */
  constructor(
    readonly token: string,
    readonly shared: Shared,
    private enabled: boolean,
  ) {}

  get sessions(): Session[] {
    return [...this.#links.values()].map((link) => link.session).filter((s) => s.answers);
  }

  /** Returns the session at an address, if its node answers. */
  sessionAt(endpoint: Endpoint): Session | undefined {
    const session = this.#links.get(endpoint)?.session;
    return session?.answers ? session : undefined;
  }

  /** Returns the session for a tenant, or undefined if the call must be unary. */
  route(call: Call, tenant: string): Session | undefined | Promise<Session | undefined> {
    call.check();
    if (!call.hasEarned) this.shared.overloads.earn();
    call.hasEarned = true;
    const choice = this.#choose(tenant, true);
    return choice === "wait" ? this.#await(call, tenant) : choice;
  }

  /** Returns the place for a tenant's copies from a session. Copies from another one end. */
  copiesAt(session: Session, tenant: string): TenantCopies {
    let copies = this.tenants.get(tenant);
    if (copies?.session === session) return copies;
    copies?.close();
    copies = new TenantCopies(tenant, session, this.shared.budget, () =>
      this.tenants.delete(tenant),
    );
    this.tenants.set(tenant, copies);
    this.shared.budget.add(copies);
    return copies;
  }

  /** Notes that a unary call worked. That tells an address without sessions from a dead one. */
  answered(endpoint: Endpoint): void {
    const link = this.#links.get(endpoint);
    if (!link || link.session.node) return;
    link.reachable = true;
    const { state, quiet, cause = "the stream got no answer" } = link.session;
    if (state === "closed" ? isOutage(cause) : quiet < CONFIGURED_PATIENCE) return;
    const problem = `no session at ${endpoint.url}, so calls are slower and keep no copies`;
    this.shared.warnings.warn("sessions", endpoint, `${problem}: ${explainSession(cause)}`);
  }

  tick(): void {
    this.idle++;
    for (const { session } of this.#links.values()) session.tick(this.idle);
    // The configured addresses have the last word on the ring, so the client looks for their return.
    const { secondhand, configured } = this.shared.cluster;
    if (secondhand) for (const endpoint of configured) this.#dial(endpoint);
    if (this.#moved) this.#releaseMoved();
    this.#wake();
  }

  ringChanged(): void {
    const known = new Set(this.shared.cluster.endpoints);
    for (const [endpoint, { session }] of this.#links) {
      if (known.has(endpoint)) continue;
      this.#links.delete(endpoint);
      session.close();
    }
    this.#moved = true;
    this.#wake();
  }

  close(): void {
    this.enabled = false;
    const links = [...this.#links.values()];
    this.#links.clear();
    for (const { session } of links) session.close();
    this.#wake();
  }

  changed(session: Session): void {
    const link = this.#links.get(session.endpoint);
    if (session.state === "closed") {
      for (const copies of this.tenants.values()) if (copies.session === session) copies.close();
      if (link) this.#lost(link);
    } else if (link && session.answers) {
      link.failures = 0;
      this.#moved = true;
      this.shared.warnings.recovered(session.endpoint);
    } else if (this.shared.cluster.endpoints.length > 1) {
      session.abandon();
    }
    this.#wake();
  }

  ponged(session: Session, { epoch }: SessionPong): void {
    const { cluster } = this.shared;
    if (cluster.isAuthority(session) || !this.sessions.some((s) => cluster.isAuthority(s))) {
      void cluster.follow(session, epoch, this.token);
    }
  }

  spelled(tenant: string, spelling: string): void {
    this.shared.cluster.learnSpelling(tenant, spelling);
  }

  #lost(link: Link): void {
    const { cluster, warnings } = this.shared;
    const { endpoint, node, cause, cutAge } = link.session;
    cluster.doubted = true;
    // A node that dies cuts a session too, but not twice in a row at the same age.
    if (Math.abs(cutAge - link.lastCutAge) < cutAge / 4) {
      warnings.cutSessions(endpoint.url, cutAge, describe(cause));
    }
    if (node) return;
    if (link.reachable) this.answered(endpoint);
    const pause = Math.min(MIN_REDIAL_MS * 2 ** link.failures++, MAX_REDIAL_MS);
    link.redialAt = performance.now() + pause * (0.5 + Math.random() / 2);
    if (!cluster.configured.includes(endpoint) && this.sessions.length > 0) {
      warnings.outOfReach(endpoint, endpoint.url, describe(cause));
    }
  }

  /** Reports whether a link should get new reads: its node neither drains nor is cut off. */
  #prefers({ session }: Link): boolean {
    if (session.state !== "ready") return false;
    const provenLonger = (other: Session) => other.provenAt > session.provenAt + PROOF_SKEW_MS;
    return !session.unproven || !this.sessions.some(provenLonger);
  }

  /**
   * Prefers the owners in order, then the node that gave the copies, then the configured addresses,
   * then any member.
   */
  #choose(tenant: string, patient: boolean): Session | "wait" | undefined {
    if (!this.enabled) return undefined;
    const { cluster } = this.shared;
    if (patient && cluster.awaitsFirstRing) return "wait";
    const owners = cluster.owners(tenant);
    for (const owner of owners) {
      const link = this.#dialMember(owner);
      if (link && this.#prefers(link)) return link.session;
      if (link && patient && isPromising(link, MEMBER_PATIENCE)) return "wait";
    }
    const links = cluster.configured.map((endpoint) => this.#dial(endpoint));
    const isOwner = (link: Link) => owners.some((owner) => owner.name === link.session.node);
    // In an outage, only the replica that has served a tenant has it.
    const isHolder = (link: Link) => link.session === this.tenants.get(tenant)?.session;
    const preferred = links.filter((l) => this.#prefers(l));
    let link = preferred.find(isOwner) ?? preferred.find(isHolder) ?? preferred[0];
    if (link) return link.session;

    links.push(...cluster.members.flatMap((member) => this.#dialMember(member) ?? []));
    link = links.find((l) => this.#prefers(l)) ?? links.find((l) => l.session.answers);
    if (link) return link.session;
    if (patient && links.some((l) => isPromising(l, CONFIGURED_PATIENCE))) return "wait";
    // If all nodes are slow, a storm of unary calls would make them slower.
    return links.every((l) => l.session.state === "silent") ? links[0]?.session : undefined;
  }

  /** Waits for sessions that are about to open, for at most half the time of the call. */
  async #await(call: Call, tenant: string): Promise<Session | undefined> {
    call.waitsFor = this.shared.cluster.configured.map((endpoint) => endpoint.url).join(", ");
    for (;;) {
      const left = call.began + call.timeoutMs / 2 - performance.now();
      const choice = this.#choose(tenant, left > 0);
      if (choice !== "wait") return choice;
      let timer: NodeJS.Timeout | undefined;
      await new Promise<void>((resolve) => {
        timer = setTimeout(resolve, left).unref();
        this.#waiting.add(resolve);
      });
      clearTimeout(timer);
      call.check();
    }
  }

  #wake(): void {
    for (const resolve of this.#waiting) resolve();
    this.#waiting.clear();
  }

  /** Returns the link to a member, unless its address is configured and leads to another node. */
  #dialMember({ name, endpoint }: Member): Link | undefined {
    if (!endpoint) return undefined;
    const link = this.#dial(endpoint);
    if (!link.session.answers || link.session.node === name) return link;
    this.shared.warnings.outOfReach(endpoint, endpoint.url, `${link.session.node} answers there`);
    return undefined;
  }

  #dial(endpoint: Endpoint): Link {
    let link = this.#links.get(endpoint);
    if (!link || (link.session.state === "closed" && performance.now() >= link.redialAt)) {
      const session = new Session(endpoint, this.token, this);
      link = {
        session,
        failures: link?.failures ?? 0,
        lastCutAge: link?.session.cutAge ?? 0,
        redialAt: performance.now() + MIN_REDIAL_MS,
      };
      this.#links.set(endpoint, link);
    }
    return link;
  }

  /** Copies from a node that is no owner cost the cluster a stream for each tenant. */
  #releaseMoved(): void {
    this.#moved = false;
    for (const [tenant, copies] of this.tenants) {
      const owners = this.shared.cluster.owners(tenant).map((owner) => owner.name);
      if (owners.length === 0 || owners.includes(copies.session.node)) continue;
      const best = this.#choose(tenant, false);
      if (best instanceof Session && owners.includes(best.node)) copies.close();
    }
  }
}

function isPromising({ session, failures }: Link, ticks: number): boolean {
  return session.state === "opening" && failures === 0 && session.quiet < ticks;
}
