import { createClient } from "@tenantry/client";
import { guard } from "@tenantry/client/fetch";
import { betterAuth } from "better-auth";
import { type Context, Hono, type MiddlewareHandler } from "hono";
import { options } from "./auth.js";

export const auth = betterAuth(options);
export const client = createClient({
  nodes: (process.env.TENANTRY_NODES ?? "http://127.0.0.1:7070").split(","),
  token: process.env.TENANTRY_TOKEN,
  nearCache: { tenants: ["*"] },
});

/** The path may name any organization, because only its members get a yes. */
async function identify(c: Context) {
  const session = await auth.api.getSession({ headers: c.req.raw.headers });
  return { tenant: c.req.param("org"), userId: session?.user.id };
}

const mayRead = guard(client, "docs.read", identify);
const mayWrite = guard(client, "docs.write", identify);
// A lost right counts at once here. Elsewhere it may work for 4 s more.
const mayDelete = guard(client, "docs.delete", identify, { current: true });
// As middleware, a guard leaves the handler the types of its path.
const onlyDeleters: MiddlewareHandler = mayDelete((_, next) => next());

export const app = new Hono()
  .on(["GET", "POST"], "/api/auth/*", (c) => auth.handler(c.req.raw))
  .get(
    "/orgs/:org/docs",
    mayRead((c) => c.json({ docs: [] })),
  )
  .post(
    "/orgs/:org/docs",
    mayWrite((c, _next, decision) => c.json({ writtenAs: decision.role }, 201)),
  )
  .delete("/orgs/:org/docs/:id", onlyDeleters, (c) => c.json({ deleted: c.req.param("id") }));
