// The setting `decisions.confirm_no` of a node.

import { performance } from "node:perf_hooks";
import type { Calls } from "./calls.js";
import { headersOf } from "./endpoint.js";
import type { Ask } from "./requests.js";
import type { Router } from "./router.js";
import type { Question } from "./rules.js";
import type { CallOptions, Decision } from "./types.js";

/** A node gives up its own second try after this time. */
const PATIENCE_MS = 1000;

/** A no of this process that a node must decide again: one decision, or a batch without any yes. */
export class Unconfirmed {
  constructor(
    private readonly noes: Decision[],
    private readonly router: Router,
    private readonly deadline: number,
  ) {}

  /** Asks one node, once. It never rejects: without a better answer in time, the no stands. */
  async confirm(
    calls: Calls,
    q: Question,
    ask: Ask<Decision[]>,
    options: CallOptions | undefined,
  ): Promise<Decision[]> {
    const { noes, router } = this;
    const timeoutMs = Math.min(PATIENCE_MS, (this.deadline - performance.now()) / 2);
    const asked = calls.run({ ...options, timeoutMs }, async (call) => {
      const session = await router.route(call, q.tenant);
      if (!session) return noes;
      router.shared.stats.unaryCalls++;
      const headers = headersOf(router.token, call.traceparent);
      return ask(session.endpoint, { headers, signal: call.attempt().signal });
    });
    const second = await asked.catch(() => noes);
    const final = second.some(({ freshness }) => freshness.state === "stale") ? noes : second;
    q.atNode = second !== noes && hasYes(second) === hasYes(final);
    return final;
  }
}

export function hasYes(decisions: Decision[]): boolean {
  return decisions.some((decision) => decision.allowed);
}
