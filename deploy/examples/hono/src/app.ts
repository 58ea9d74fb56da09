import { TenantryError } from "@tenantry/client";
import { type GuardOptions, guard } from "@tenantry/client/fetch";
import { betterAuth } from "better-auth";
import { type Context, Hono, type MiddlewareHandler } from "hono";
import { options } from "./auth.js";
import { createKey, findKey, revokeKey } from "./keys.js";
import { createProject, type Plan } from "./projects.js";
import { client, read } from "./tenantry.js";

export const auth = betterAuth(options);

/**
 * The path may name any tenant, because only its members and keys get a yes. The path of a project
 * has no organization, because nothing would check it. A current decision needs a current key, or a
 * replaced secret would still pass.
 */
async function identify(c: Context, isCurrent = false) {
  const { org, project } = c.req.param();
  const tenant = project ? `project-${project}` : org;
  const secret = c.req.header("x-api-key");
  if (secret) {
    const key = await findKey(secret, isCurrent);
    return { tenant: tenant ?? key.org, userId: key.id };
  }
  const session = await auth.api.getSession({ headers: c.req.raw.headers });
  return { tenant, userId: session?.user.id };
}

/** As middleware, a guard leaves the handler the types of its path, and keeps earlier cookies. */
function may(operation: string, settings?: GuardOptions<Context>): MiddlewareHandler {
  const caller = (c: Context) => identify(c, settings?.current);
  const check = guard(client, operation, caller, settings)(() => undefined);
  return async (c, next) => {
    const refusal = await check(c, next);
    return refusal ? c.newResponse(refusal.body, refusal) : next();
  };
}

// A lost right counts at once with this option. Without it, the right may work for 4 s more. Each
// route that grants access needs it, or a removed manager could create a key and stay in.
const current = { current: true };
const mayWrite = guard(client, "docs.write", (c: Context) => identify(c));
const writeDoc = mayWrite((c, _next, decision) => c.json({ writtenAs: decision.role }, 201));
const listDocs = (c: Context) => c.json({ docs: [] });

export const app = new Hono()
  .on(["GET", "POST"], "/api/auth/*", (c) => auth.handler(c.req.raw))
  .get("/docs", may("docs.read"), listDocs) // of the key's organization
  .get("/orgs/:org/docs", may("docs.read"), listDocs)
  .post("/orgs/:org/docs", writeDoc)
  .delete("/orgs/:org/docs/:id", may("docs.delete", current), (c) =>
    c.json({ deleted: c.req.param("id") }),
  )
  .get("/projects/:project/docs", may("docs.read"), listDocs)
  .post("/projects/:project/docs", writeDoc)
  .post("/orgs/:org/projects", may("projects.create"), async (c) => {
    const org = c.req.param("org");
    const plan = await read<Plan>(org, "plan", org);
    const project = await createProject(org, plan);
    if (!project) return c.json({ error: "limit_reached", plan: plan.name }, 402);
    return c.json(project, 201);
  })
  .post("/orgs/:org/keys", may("keys.manage", current), async (c) =>
    c.json(await createKey(c.req.param("org")), 201),
  )
  .delete("/orgs/:org/keys/:id", may("keys.manage", current), async (c) => {
    const isRevoked = await revokeKey(c.req.param("org"), c.req.param("id"));
    return c.body(null, isRevoked ? 204 : 404);
  })
  .onError((error, c) => {
    console.error(error);
    if (error instanceof TenantryError) return c.json({ error: "unavailable" }, 503);
    return c.json({ error: "internal" }, 500);
  });
