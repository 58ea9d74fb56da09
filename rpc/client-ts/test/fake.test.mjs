import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeClient } from "@tenantry/client/testing";
import { connect, startNode, startOrigin, stop } from "./servers.mjs";

const origin = await startOrigin();
const unlimited = { availableCredits: 0, unlimited: true };

// Each part has the items of a node, and the same data for a fake.
const parts = {
  roles: {
    overrides: {
      role: { items: { editor: { permissions: ["docs.*"], except: ["docs.delete"] } } },
      "user-status": {
        items: {
          ann: { status: "active", roles: ["editor"], account: "org" },
          1: { status: "active", roles: ["editor"] },
        },
      },
    },
    fill: (fake) =>
      fake
        .setRole(1, "editor", ["docs.*"], ["docs.delete"])
        .setUser(1, "ann", { roles: ["editor"], account: "org" })
        .setUser(1, 1, { roles: ["editor"] }),
  },
  credits: {
    overrides: {
      "credit-config": { items: { "docs.print": { creditCost: 2 } } },
      "credit-balance": { items: { ann: unlimited, org: unlimited, 1: { availableCredits: 3 } } },
    },
    fill: (fake) =>
      fake
        .setCost(1, "docs.print", 2)
        .setBalance(1, "ann", "unlimited")
        .setBalance(1, "org", "unlimited")
        .setBalance(1, 1, 3),
  },
  plan: {
    overrides: { plan: { items: { 1: { permissions: ["docs.print"] } } } },
    fill: (fake) => fake.setPlan(1, ["docs.print"]),
  },
};

for (const [preset, names, decisions = {}] of [
  ["crm", ["credits", "roles"]],
  ["crm-events", ["credits", "roles"]],
  ["crm-live", ["credits", "roles"]],
  ["saas", ["credits", "roles", "plan"]],
  ["postgres", ["roles"]],
  ["postgres", ["credits", "roles", "plan"]],
  ["postgres", ["credits", "plan", "roles"], { plan: false, unpriced: "deny" }],
]) {
  test(`the fake decides like a node: ${preset} with ${names}`, async (t) => {
    const fake = new FakeClient({ preset }).setDecisions(decisions);
    for (const name of names) parts[name].fill(fake);
    const all = Object.assign({}, ...names.map((name) => parts[name].overrides));
    // A file must not have members that its kinds ignore.
    const ignored = preset.startsWith("crm") ? ["account", "unlimited"] : [];
    const overrides = JSON.parse(JSON.stringify(all), (k, v) =>
      ignored.includes(k) ? undefined : v,
    );
    const node = await startNode(origin, { kinds: { preset, overrides }, decisions });
    t.after(() => stop(node.process));
    const real = connect(t, node.url, { nearCache: undefined });
    const operations = ["docs.write", "docs.print", "docs.delete", "other"];
    const ask = async (client, user) =>
      (await client.authorizeMany(1, operations, user)).map(({ freshness, ...rest }) => rest);
    for (const user of ["ann", 1, "eve"]) {
      assert.deepEqual(await ask(fake, user), await ask(real, user));
    }
  });
}

test("the fake refuses an unknown preset", () => {
  for (const options of [
    "postgres",
    { preset: "postgresql" },
    { preset: "toString" },
    { kinds: 1 },
  ]) {
    assert.throws(() => new FakeClient(options), { code: "invalid_argument" });
  }
});

test("a price without a user is no yes, from a node and from the fake", async (t) => {
  const fake = new FakeClient().setCost(1, "docs.print", 2);
  const overrides = { "credit-config": { items: { "docs.print": { creditCost: 2 } } } };
  const node = await startNode(origin, { kinds: { overrides } });
  t.after(() => stop(node.process));
  const clients = [fake, connect(t, node.url), connect(t, node.url, { nearCache: undefined })];
  for (const client of clients) {
    const { allowed, cost, reasons } = await client.checkCredits(1, "docs.print");
    assert.deepEqual([allowed, cost, reasons[0].code], [false, "2", "user_unknown"]);
  }
});
