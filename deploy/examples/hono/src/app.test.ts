import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { isAPIError } from "better-auth/api";
import { testClient } from "hono/testing";
import pg from "pg";
import { app, auth } from "./app.js";
import { ac, database } from "./auth.js";
import { client } from "./tenantry.js";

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

type Caller = { headers: Record<string, string> };

async function status(method: string, path: string, { headers }: Caller) {
  return (await app.request(path, { method, headers })).status;
}

/** Awaits the effect of a commit. A request that begins after the bound of 4 s must show it. */
async function expectWithinBound(want: number, request: () => Promise<number>) {
  const end = performance.now() + (isRealNode ? 4000 : 0);
  while (performance.now() < end) {
    if ((await request()) === want) return;
    await sleep(50);
  }
  assert.equal(await request(), want);
}

async function create(org: string, collection: "keys" | "projects") {
  const path = `/orgs/${org}/${collection}`;
  const response = await app.request(path, { method: "POST", headers: ann.headers });
  assert.equal(response.status, 201, await response.clone().text());
  return response.json();
}

async function newKey(org: string) {
  const { id, secret } = await create(org, "keys");
  return { id, headers: { "x-api-key": secret } };
}

/** Returns the number of reads that the node has not answered from memory. */
async function nodeMisses() {
  const metrics = await (await fetch(`${process.env.NODE_METRICS}`)).text();
  const series = metrics.matchAll(/^tenantry_reads_total\{.*result="(?!hit|negative).* (.+)$/gm);
  return [...series].reduce((sum, [, count]) => sum + Number(count), 0);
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
  await expectWithinBound(403, () => status("GET", `/orgs/${org}/docs`, bob));
});

test("a new key works in the next request, and only in its organization", async () => {
  const org = await newOrganization();
  const other = await newOrganization();
  for (let i = 0; i < 10; i++) assert.equal(await status("GET", "/docs", await newKey(org)), 200);
  const key = await newKey(org);
  assert.equal(await status("GET", `/orgs/${other}/docs`, key), 403);
  assert.equal(await status("POST", `/orgs/${org}/keys`, key), 403);
  assert.equal(await status("DELETE", `/orgs/${other}/keys/${key.id}`, ann), 404);
  const wrong = await app.request("/docs", { headers: { "x-api-key": "wrong" } });
  assert.equal(wrong.status, 401);
  assert.deepEqual(await wrong.json(), { error: "unauthenticated" });
});

test("a revoked key and a replaced secret end within the bound", async () => {
  const org = await newOrganization();
  const revoked = await newKey(org);
  const replaced = await newKey(org);
  await client.allowed(org, "docs.read", replaced.id, { current: true }); // awaits both inserts
  for (const key of [revoked, replaced]) assert.equal(await status("GET", "/docs", key), 200);
  assert.equal(await status("DELETE", `/orgs/${org}/keys/${revoked.id}`, ann), 204);
  await expectWithinBound(401, () => status("GET", "/docs", revoked));
  await database.query("update api_keys set hash = reverse(hash) where id = $1", [replaced.id]);
  await expectWithinBound(401, () => status("GET", "/docs", replaced));
});

test("a removed manager can neither create a key nor invite", async () => {
  const organizationId = await newOrganization();
  const keys = `/orgs/${organizationId}/keys`;
  const invite = () => {
    const body = { organizationId, email: `${randomUUID()}@example.com`, role: "owner" as const };
    return auth.api.createInvitation({ body, headers: bob.headers });
  };
  for (let i = 0; i < 10; i++) {
    const memberId = await addBob(organizationId, ["owner"]);
    assert.equal((await invite()).status, "pending");
    assert.equal(await status("POST", keys, bob), 201);
    await manage("remove-member", { organizationId, memberIdOrEmail: memberId });
    assert.equal(await status("POST", keys, bob), 403);
    await assert.rejects(invite, isAPIError);
  }
});

test("a replaced secret cannot create a key", async () => {
  const org = await newOrganization();
  const keys = `/orgs/${org}/keys`;
  for (let i = 0; i < 10; i++) {
    const key = await newKey(org);
    await database.query("update api_keys set role = 'owner' where id = $1", [key.id]);
    assert.equal(await status("POST", keys, key), 201);
    assert.equal(await status("GET", "/docs", key), 200); // puts the key into the near cache
    await database.query("update api_keys set hash = reverse(hash) where id = $1", [key.id]);
    assert.equal(await status("POST", keys, key), 401);
  }
});

test("a project inherits roles and keys, and its own role replaces the member's", async () => {
  const org = await newOrganization();
  const { id } = await create(org, "projects");
  const docs = `/projects/${id}/docs`;
  assert.equal(await status("GET", docs, await newKey(org)), 200);
  assert.equal(await status("GET", docs, await newKey(await newOrganization())), 403);
  assert.equal(await status("POST", `/orgs/project-${id}/keys`, ann), 403);
  assert.equal(await status("GET", docs, bob), 403);

  await manage("create-role", {
    organizationId: org,
    role: "editor",
    permission: { docs: ["write"] },
  });
  const member = await addBob(org, ["editor"]);
  await expectWithinBound(201, () => status("POST", docs, bob));
  await database.query("insert into project_roles values ($1, $2, 'member')", [member, id]);
  await expectWithinBound(403, () => status("POST", docs, bob));
  assert.equal(await status("GET", docs, bob), 200);
  assert.equal(await status("POST", `/orgs/${org}/docs`, bob), 201);
  await manage("remove-member", { organizationId: org, memberIdOrEmail: member });
  await expectWithinBound(403, () => status("GET", docs, bob));
});

test("the limit holds for serial requests, and follows the plan", async (t) => {
  const org = await newOrganization();
  const post = () => status("POST", `/orgs/${org}/projects`, ann);
  for (const want of [201, 201, 201, 402, 402]) assert.equal(await post(), want);

  t.mock.method(console, "error", () => {});
  await database.query("insert into plans values ('no limits', '{}') on conflict do nothing");
  await database.query("insert into subscriptions values ($1, 'no limits')", [org]);
  await expectWithinBound(500, post);
  await database.query("update subscriptions set plan = 'pro' where org = $1", [org]);
  await expectWithinBound(201, post);
});

test("the limit holds for simultaneous requests", async () => {
  const org = await newOrganization();
  const posts = Array.from({ length: 20 }, () => status("POST", `/orgs/${org}/projects`, ann));
  const statuses = await Promise.all(posts);
  assert.deepEqual(statuses.sort(), [...Array(3).fill(201), ...Array(17).fill(402)]);
});

test("1,000 warm, allowed requests send no statement", { skip: !isRealNode }, async (t) => {
  const org = await newOrganization();
  const project = await create(org, "projects");
  const key = await newKey(org);
  await client.allowed(org, "docs.read", key.id, { current: true }); // awaits all inserts
  const paths = ["/docs", `/projects/${project.id}/docs`];
  const statements = t.mock.method(pg.Client.prototype, "query").mock;

  /** Requests each path some times, and counts what reaches the database for them. */
  async function cost(rounds: number, targets: string[], caller: Caller) {
    const before = await nodeMisses();
    statements.resetCalls();
    for (let i = 0; i < rounds; i++) {
      for (const path of targets) assert.equal(await status("GET", path, caller), 200);
      await setImmediate(); // lets the client read its socket, as in a server
    }
    return { application: statements.callCount(), node: (await nodeMisses()) - before };
  }

  // A cold key and a session show that both counts work.
  assert.ok((await cost(1, paths, key)).node > 0);
  assert.equal((await cost(1, [`/orgs/${org}/docs`], ann)).application, 2);
  assert.deepEqual(await cost(500, paths, key), { application: 0, node: 0 });
});
