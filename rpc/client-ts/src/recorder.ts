// The option `onDecision`.

import { performance } from "node:perf_hooks";
import type { Backend, Decider } from "./backend.js";
import { knowsChange, TenantryError } from "./errors.js";
import type { Question } from "./rules.js";
import type { AgeOptions, Decision, DecisionRecord, Logger, OnDecision } from "./types.js";

const LOG_PAUSE_MS = 10_000;
const TRACEPARENT = /^[\da-f]{2}-(?!0{32})([\da-f]{32})-[\da-f]{16}-[\da-f]{2}$/;

/** With these reasons, no node has read the question, or this process has made the error. */
const UNLOGGED = ["unreachable", "closed", "old_node", "busy", "no_keys"];

/** The part of a record that follows from the answer. */
type Outcome = Pick<DecisionRecord, "outcome"> & Partial<DecisionRecord>;

/** Lets a backend decide, and reports each final outcome. */
export class Recorder implements Decider {
  #nextLog = 0;

  constructor(
    private readonly backend: Backend,
    private readonly onDecision: OnDecision,
    private readonly logger: Logger,
  ) {}

  async decide(q: Question, options?: AgeOptions): Promise<Decision> {
    try {
      const decision = await this.backend.decide(q, options);
      this.#report(q, q.operation, options, outcomeOf(decision));
      return decision;
    } catch (error) {
      this.reportError(q, [q.operation], options, error);
      throw error;
    }
  }

  async decideMany(q: Question, operations: string[], options?: AgeOptions): Promise<Decision[]> {
    try {
      const decisions = await this.backend.decideMany(q, operations, options);
      for (const [i, decision] of decisions.entries()) {
        this.#report(q, operations[i] as string, options, outcomeOf(decision));
      }
      return decisions;
    } catch (error) {
      this.reportError(q, operations, options, error);
      throw error;
    }
  }

  reportError(q: Question, operations: string[], options: AgeOptions | undefined, error: unknown) {
    for (const operation of operations) this.#report(q, operation, options, failureOf(error));
  }

  /** It never throws. A price has no user, so it is no decision. */
  #report(q: Question, operation: string, options: AgeOptions | undefined, outcome: Outcome): void {
    if (q.type === "price") return;
    const record: DecisionRecord = {
      time: new Date().toISOString(),
      tenant: q.tenant,
      user: q.user,
      operation,
      ...outcome,
      via: "library",
    };
    if (q.quantity) record.quantity = q.quantity.text;
    if (options?.current === true) record.current = true;
    const traceId = TRACEPARENT.exec(options?.traceparent ?? "")?.[1];
    if (traceId) record.trace_id = traceId;
    if (!q.atNode) record.local = true;
    this.#deliver(record).catch(() => {}); // the logger may be what fails in the callback
  }

  async #deliver(record: DecisionRecord): Promise<void> {
    const { onDecision } = this;
    try {
      await onDecision(record);
    } catch (error) {
      if (performance.now() < this.#nextLog) return;
      this.#nextLog = performance.now() + LOG_PAUSE_MS;
      this.logger.warn(`tenantry: onDecision failed, so records may be lost: ${error}`);
    }
  }
}

function outcomeOf(decision: Decision): Outcome {
  const { allowed, role, roles, reasons, cost } = decision;
  const { state: freshness, node } = decision.freshness;
  const outcome: Outcome = { outcome: allowed ? "yes" : "no" };
  if (role) outcome.role = role;
  if (!allowed) outcome.reasons = [...new Set(reasons.map(({ code }) => code))];
  if (roles) outcome.roles = [...roles];
  if (cost) outcome.cost = cost;
  outcome.freshness = freshness;
  outcome.node = node;
  return outcome;
}

function failureOf(error: unknown): Outcome {
  // The caller's signal may end a call with any value.
  if (!(error instanceof TenantryError))
    return { outcome: "error", reasons: ["canceled"], local: true };
  const outcome: Outcome = { outcome: "error", reasons: [error.reason] };
  if (error.code === "unauthenticated" || UNLOGGED.includes(error.reason)) outcome.local = true;
  if (error.reason === "stale") {
    outcome.freshness = "stale";
    // This process refuses for a node of 0.8.0, and adds no knowledge.
    if (!knowsChange.has(error)) outcome.local = true;
  }
  return outcome;
}
