import assert from "node:assert/strict";
import http from "node:http";
import { test } from "node:test";
import { requireOperation } from "@tenantry/client/express";
import { FakeClient } from "@tenantry/client/testing";
import express from "express";
import { connect, inRepository, listen, startNode, startOrigin, until } from "./servers.mjs";

const create = "crm.leads.create";
const verdict = (d) => d.reasons[0]?.code ?? "yes";

test("a node and a near cache follow the rules of saas", async (t) => {
  const origin = await startOrigin("--kinds=saas");
  const node = await startNode(origin, { kinds: { preset: "saas" }, decisions: { plan: true } });
  const plain = connect(t, node.url, { nearCache: undefined });
  const local = connect(t, node.url);
  const expect = async (user, operations, want, options) => {
    for (const client of [plain, local]) {
      await until(async () => {
        const all = await client.authorizeMany(123, operations, user, options);
        const first = await client.authorize(123, operations[0], user, options);
        assert.deepEqual([verdict(first), ...all.map(verdict)], [want[0], ...want]);
        return client === plain || [first, ...all].every((d) => d.freshness.source === "near");
      });
    }
  };
  await origin.put(`123/credit-configs/${create}`, '{"creditCost":0.1}');
  await expect(
    "user-1",
    [create, "crm.leads.delete", "crm.reports.run"],
    ["yes", "operation_not_permitted", "not_in_plan"],
  );
  await origin.put("123/credit-balances/org-1", '{"availableCredits":0.3}');
  for (const user of ["user-1", "user-2"]) {
    await expect(user, [create], ["credits_insufficient"], { quantity: 4 });
    await expect(user, [create, create], ["yes", "yes"], { quantity: 3 });
  }
  await origin.put("123/credit-balances/org-1", '{"availableCredits":0}');
  await expect("user-1", ["crm.leads.unpriced", create], ["yes", "credits_insufficient"]);
  for (const quantity of ["", 0, -1, undefined, "9".repeat(1e6)]) {
    await assert.rejects(local.authorize(123, create, "user-1", { quantity }), {
      code: "invalid_argument",
    });
  }
});

test("a node of the previous release takes quantities and batches", async (t) => {
  const node = await startNode(await startOrigin(), {}, inRepository("bin/tenantry-previous"));
  for (const client of [connect(t, node.url), connect(t, node.url, { nearCache: undefined })]) {
    await until(async () => (await client.authorize(123, create, "user-1")).allowed);
    const many = { quantity: 1e9 };
    const decisions = [
      await client.authorize(123, create, "user-1", many),
      await client.checkCredits(123, create, { userId: "user-1", ...many }),
      ...(await client.authorizeMany(123, [create], "user-1", many)),
    ];
    assert.deepEqual(decisions.map(verdict), Array(3).fill("credits_insufficient"));
  }
});

test("the fake has accounts and plans, and middleware takes a quantity", async (t) => {
  const fake = new FakeClient()
    .setDecisions({ payer: "account", unpriced: "free", plan: true })
    .setPlan(1, ["crm.leads.*"])
    .setRole(1, "sales", ["crm.*"], ["crm.leads.delete"])
    .setCost(1, create, "0.1")
    .setUser(1, "ann", { roles: ["sales"], account: 7 })
    .setBalance(1, 7, "0.3");
  const operations = [create, "crm.leads.read", "crm.leads.delete", "crm.reports.run"];
  const all = await fake.authorizeMany(1, operations, "ann");
  assert.deepEqual(all.map(verdict), ["yes", "yes", "operation_not_permitted", "not_in_plan"]);

  const identify = () => ({ tenant: 1, userId: "ann" });
  const guard = requireOperation(fake, create, identify, { quantity: (req) => req.query.n });
  const app = express().get("/", guard, (_, res) => res.end());
  const url = await listen(t, http.createServer(app));
  const status = async (query) => (await fetch(`${url}/?${query}`, { method: "HEAD" })).status;
  assert.deepEqual(await Promise.all(["n=3", "n=4", "n=0", ""].map(status)), [200, 403, 400, 400]);
  fake.setBalance(1, 7, "unlimited");
  assert.equal(await status("n=4"), 200);
});

for (const binary of ["bin/tenantry", "bin/tenantry-previous"]) {
  test(`a current call at ${binary} shows the change before it`, async (t) => {
    const origin = await startOrigin();
    const client = connect(t, (await startNode(origin, {}, inRepository(binary))).url);
    const options = { current: true };
    const items = [{ kind: "credit-config", key: create }];
    let cost = 0;
    for (const ask of [
      async () => (await client.authorize(123, create, "user-1", options)).cost,
      async () => (await client.checkCredits(123, create, options)).cost,
      async () => (await client.getCreditCost(123, create, options)).value,
      async () => (await client.batchGet(123, items, options))[0].value.cost,
    ]) {
      await client.authorize(123, create, "user-1");
      await origin.put(`123/credit-configs/${create}`, `{"creditCost":${++cost}}`);
      assert.equal(Number(await ask()), cost);
    }
  });
}
