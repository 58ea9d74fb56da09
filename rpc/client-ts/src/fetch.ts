/** A guard for handlers that return a `Response`, as in Next.js and Hono. It needs Node.js. */

import type { Client } from "./client.js";
import { invalid } from "./errors.js";
import { type From, type GuardOptions, gate, type Identity, Reply } from "./gate.js";
import type { Decision } from "./types.js";

export type { GuardOptions, Identity };

/** Wraps a handler. Its arguments may have narrower types than those of `identify`. */
export type Guard<R = Request, C = unknown> = <Req extends R, Ctx extends C, Res>(
  handler: (request: Req, context: Ctx, decision: Decision) => Res | Promise<Res>,
) => (request: Req, context: Ctx) => Promise<Res | Response>;

/**
 * Returns a wrapper that calls its handler only if the user may run the operation. A no gets 403
 * with the reasons, a request without an identity 401, and one without an answer 503. A yes
 * reserves nothing, so the handler still debits the cost.
 *
 * `identify` and the handler get the framework's first two arguments: `(request, context)` in
 * Next.js, and `(c, next)` in Hono. If `identify` throws `not_found`, as `client.get` does for a
 * wrong API key, the request gets 401.
 *
 * ```ts
 * const mayWrite = guard(client, "docs.write", identify);
 * export const POST = mayWrite((request, context, decision) => Response.json({}));
 * ```
 */
export function guard<R = Request, C = unknown>(
  client: Client,
  operation: string,
  identify: From<R, C, Identity | null | undefined>,
  options: GuardOptions<R, C> = {},
): Guard<R, C> {
  const check = gate(client, operation, identify, options);
  return (handler) => {
    if (typeof handler !== "function") {
      throw invalid("handler", "must be a function; write guard(…)(handler), not guard(…) alone");
    }
    return async (request, context) => {
      const result = await check(request, context);
      if (result instanceof Reply) {
        return new Response(result.body, { status: result.status, headers: result.headers });
      }
      return handler(request, context, result);
    };
  };
}
