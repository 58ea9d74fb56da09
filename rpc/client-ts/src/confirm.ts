// The setting `decisions.confirm_no` of a node.

import { performance } from "node:perf_hooks";
import type { Calls } from "./calls.js";
import { headersOf } from "./endpoint.js";
import { ask } from "./requests.js";
import type { Router } from "./router.js";
import { type Question, RULES } from "./rules.js";
import type { CallOptions, Decision } from "./types.js";

/** A node gives up its own second try after this time. */
const PATIENCE_MS = 1000;

/** A no of this process that a node must decide again. */
export class Unconfirmed {
  constructor(
    private readonly no: Decision,
    private readonly router: Router,
    private readonly deadline: number,
  ) {}

  /** Asks one node, once. It never rejects: without a better answer in time, the no stands. */
  async confirm(calls: Calls, q: Question, options: CallOptions | undefined): Promise<Decision> {
    const { no, router } = this;
    const timeoutMs = Math.min(PATIENCE_MS, (this.deadline - performance.now()) / 2);
    const asked = calls.run({ ...options, timeoutMs }, async (call) => {
      const session = await router.route(call, q.tenant);
      if (!session) return no;
      router.shared.stats.unaryCalls++;
      const headers = headersOf(router.token, call.traceparent);
      const send = ask(q, undefined, () => RULES);
      return send(session.endpoint, { headers, signal: call.attempt().signal });
    });
    const second = await asked.catch(() => no);
    const final = second.freshness.state === "stale" ? no : second;
    q.atNode = second !== no && second.allowed === final.allowed;
    return final;
  }
}
