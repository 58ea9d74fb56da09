// types.test.mjs compiles this as an application would.

import {
  Client,
  type CurrentOptions,
  createClient,
  type Id,
  SmartCRMConsumer,
} from "@tenantry/client";
import { guard } from "@tenantry/client/fetch";
import { FakeClient } from "@tenantry/client/testing";

declare const token: string | undefined;
const nodes = ["http://127.0.0.1:7070"];
const client = createClient({ nodes, token, tls: token ? { ca: new Uint8Array() } : undefined });

export const { allowed, cost } = await client.checkCredits(123, "x", { userId: "u1" });
export const provider = { provide: Client, useFactory: (): Client => client };
export const consumers = [
  new SmartCRMConsumer({ nodes, token, tenantId: "123" }),
  new SmartCRMConsumer({ client: new FakeClient(), tenantId: 123 }),
];

// Each method with an optional parameter is still a callback for a list.
declare const crm: SmartCRMConsumer;
declare const fake: FakeClient;
declare const ids: string[];
ids.map(crm.getRolePermissions.bind(crm)) satisfies Promise<string[] | null>[];
ids.map(crm.getCreditCost.bind(crm)) satisfies Promise<number | undefined>[];
ids.map(crm.getUserProfile.bind(crm));
ids.map((crm.getHierarchy<{ id: 1 }>).bind(crm)) satisfies Promise<{ id: 1 } | null>[];
ids.map(crm.checkCredits.bind(crm, "x")) satisfies Promise<boolean>[];
[ids].map(fake.setRole.bind(fake, 123, "sales"));
[ids].map(fake.setPlan.bind(fake, 123));
// @ts-expect-error: only an object asks for a current answer
crm.getRolePermissions("sales", true);
// @ts-expect-error: an unknown option
crm.getRolePermissions("sales", { fresh: true });

// Subclasses and stand-ins need no parameter for an index.
export class Consumer extends SmartCRMConsumer {
  override getCreditCost(id: Id) {
    return super.getCreditCost(id);
  }
  override getRolePermissions(id: Id, options?: CurrentOptions) {
    return super.getRolePermissions(id, options);
  }
}
export class Fake extends FakeClient {
  override setPlan(tenant: Id, permissions: string[], except?: string[]) {
    return super.setPlan(tenant, permissions, except);
  }
}
// A declaration must be able to name the types of each method.
export const setDecisions = new Fake().setDecisions.bind(new Fake());
export const standIn: Pick<SmartCRMConsumer, "checkCredits" | "getCreditCost"> = {
  checkCredits: (operation, user, options) => client.allowed(123, operation, user, { ...options }),
  getCreditCost: async (_, options) => (options?.current ? 1 : 2),
};
export const service: {
  getRolePermissions: (id: Id, options?: CurrentOptions) => Promise<string[] | null>;
} = crm;

// A guard keeps the types of a route handler, as Next.js declares them.
type Route<P> = { params: Promise<P> };
const mayWrite = guard(client, "docs.write", async (request, route: Route<{ org: string }>) => ({
  tenant: (await route.params).org,
  userId: request.headers.get("x-user"),
}));
mayWrite(async (request, { params }, { cost }) =>
  Response.json([request.url, (await params).org, cost]),
) satisfies (request: Request, route: Route<{ org: string }>) => Promise<Response>;
mayWrite((_: Request & { nextUrl: URL }, __: Route<{ org: string; id: string }>) => new Response());
// @ts-expect-error: the route lacks the parameter that identify reads
mayWrite((_, __: Route<{ id: string }>) => new Response());
// @ts-expect-error: a guard alone is no handler
mayWrite satisfies (request: Request) => Promise<Response>;
