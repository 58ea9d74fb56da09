import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { isAPIError } from "better-auth/api";
import { testClient } from "hono/testing";
import { app, auth, client } from "./app.js";
import { ac, database } from "./auth.js";

// "tenantry dev" sees each commit. A real node does so only for a current answer.
const isRealNode = process.env.REAL_NODE === "1";

after(() => Promise.all([client.close(), database.end()]));

async function signUp(name: string) {
  const body = { name, email: `${randomUUID()}@example.com`, password: randomUUID() };
  const { headers, response } = await auth.api.signUpEmail({ body, returnHeaders: true });
  const cookies = headers.getSetCookie().map((cookie) => cookie.split(";")[0]);
  return { id: response.user.id, headers: { cookie: cookies.join("; ") } };
}

const ann = await signUp("Ann");
const bob = await signUp("Bob");
type User = typeof ann;

/** Calls Better Auth as Ann, who owns each organization. */
async function manage(action: string, body: object) {
  const response = await app.request(`/api/auth/organization/${action}`, {
    method: "POST",
    headers: {
      ...ann.headers,
      "content-type": "application/json",
      origin: `${process.env.BETTER_AUTH_URL}`,
    },
    body: JSON.stringify(body),
  });
  assert.equal(response.status, 200, await response.clone().text());
  return response.json();
}

async function newOrganization(): Promise<string> {
  const { id } = await manage("create", { name: "Acme", slug: randomUUID() });
  return id;
}

async function addBob(organizationId: string, role: string[]): Promise<string> {
  const { id } = await auth.api.addMember({
    body: { organizationId, userId: bob.id, role: "member" },
  });
  await manage("update-member-role", { organizationId, memberId: id, role });
  return id;
}

async function hasPermission(organizationId: string, user: User, resource: string, action: string) {
  const body = { organizationId, permissions: { [resource]: [action] } };
  try {
    return (await auth.api.hasPermission({ body, headers: user.headers })).success;
  } catch (error) {
    const isStranger =
      isAPIError(error) && error.body?.code === "USER_IS_NOT_A_MEMBER_OF_THE_ORGANIZATION";
    if (isStranger) return false;
    throw error;
  }
}

/** Compares each operation with Better Auth, and the user's actions on docs with `want`. */
async function expectRights(organizationId: string, user: User, want: string[]) {
  for (const [resource, actions] of Object.entries(ac.statements)) {
    for (const action of [...actions, "unknown"]) {
      const operation = `${resource}.${action}`;
      const allowed = await client.allowed(organizationId, operation, user.id, {
        current: isRealNode,
      });
      assert.equal(allowed, await hasPermission(organizationId, user, resource, action), operation);
      if (resource === "docs") assert.equal(allowed, want.includes(action), operation);
    }
  }
}

test("the built-in roles, and a removed member", async () => {
  const organizationId = await newOrganization();
  await expectRights(organizationId, ann, ["read", "write", "delete"]);
  await expectRights(organizationId, bob, []);
  const memberId = await addBob(organizationId, ["admin"]);
  await expectRights(organizationId, bob, ["read", "write"]);
  await manage("update-member-role", { organizationId, memberId, role: "member" });
  await expectRights(organizationId, bob, ["read"]);
  await manage("remove-member", { organizationId, memberIdOrEmail: memberId });
  await expectRights(organizationId, bob, []);
});

test("a dynamic role beside a built-in one", async () => {
  const organizationId = await newOrganization();
  await manage("create-role", { organizationId, role: "editor", permission: { docs: ["write"] } });
  await addBob(organizationId, ["member", "editor"]);
  await expectRights(organizationId, bob, ["read", "write"]);
  const data = { permission: { docs: ["delete"], invitation: ["create", "cancel"] } };
  await manage("update-role", { organizationId, roleName: "editor", data });
  await expectRights(organizationId, bob, ["read", "delete"]);
  await manage("update-role", { organizationId, roleName: "editor", data: { permission: {} } });
  await expectRights(organizationId, bob, ["read"]);
});

test("a role counts only in its organization", async () => {
  const actions = { [await newOrganization()]: "write", [await newOrganization()]: "delete" };
  for (const [organizationId, action] of Object.entries(actions)) {
    await manage("create-role", { organizationId, role: "editor", permission: { docs: [action] } });
    await addBob(organizationId, ["editor"]);
  }
  for (const [organizationId, action] of Object.entries(actions)) {
    await expectRights(organizationId, bob, [action]);
    await manage("delete", { organizationId });
    await expectRights(organizationId, bob, []);
  }
});

test("a row extends a built-in role, and its star is no pattern", async () => {
  const organizationId = await newOrganization();
  await addBob(organizationId, ["member"]);
  await expectRights(organizationId, bob, ["read"]);
  await database.query(
    `insert into "organizationRole" (id, "organizationId", role, permission)
     values ($1, $2, 'member', '{"docs": ["write", "*"]}')`,
    [randomUUID(), organizationId],
  );
  await expectRights(organizationId, bob, ["read", "write"]);
});

test("the routes", async () => {
  const org = await newOrganization();
  const memberId = await addBob(org, ["member"]);
  const { docs } = testClient(app).orgs[":org"];
  const path = { param: { org, id: "7" } };
  assert.equal((await docs[":id"].$delete(path, bob)).status, 403);
  assert.equal((await docs[":id"].$delete(path, ann)).status, 200);
  assert.equal((await docs.$get(path)).status, 401);
  assert.equal((await docs.$get(path, bob)).status, 200);
  assert.equal((await docs.$post(path, bob)).status, 403);
  const written = await docs.$post(path, ann);
  assert.deepEqual(await written.json(), { writtenAs: "owner" });

  await manage("remove-member", { organizationId: org, memberIdOrEmail: memberId });
  const read = async () => (await docs.$get(path, bob)).status;
  // Behind a real node, the library's copy counts until the change arrives.
  for (let i = 0; isRealNode && i < 600 && (await read()) === 200; i++) await sleep(100);
  assert.equal(await read(), 403);
});
