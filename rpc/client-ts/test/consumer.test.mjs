// The balances of SmartCRMConsumer.

import assert from "node:assert/strict";
import http from "node:http";
import { test } from "node:test";
import { SmartCRMConsumer } from "@tenantry/client";
import { FakeClient } from "@tenantry/client/testing";
import { connect, listen, startNginx, startNode, startOrigin } from "./servers.mjs";

const FREE = "crm.leads.free";
const PRICED = "crm.leads.create";
const consumerOf = (client) => new SmartCRMConsumer({ client, tenantId: 123 });

test("a free operation reads no balance, unless the answer has it", async (t) => {
  const origin = await startOrigin();
  await origin.put(`123/credit-configs/${FREE}`, '{"creditCost":0}');
  const balances = new Set();
  const service = http.createServer((request, response) => {
    const user = /users\/(.+)\/credits/.exec(request.url)?.[1];
    if (user) balances.add(user);
    http.get(origin.url + request.url, (answer) => {
      answer.pipe(response.writeHead(answer.statusCode, answer.headers));
    });
  });
  const node = await startNode({ ...origin, url: await listen(t, service) });

  for (const options of [{}, { nearCache: undefined }]) {
    const crm = consumerOf(connect(t, node.url, options));
    for (const current of [false, false, true]) {
      assert.equal(await crm.checkCredits(FREE, "user-1", { current }), true);
      assert.equal(await crm.checkCredits(PRICED, "user-2", { current }), true);
      assert.equal(await crm.checkCredits(PRICED, "nobody", { current }), false);
      const { available } = await crm.client.checkCredits(123, FREE, { userId: "user-3", current });
      assert.equal(await crm.getUserCredits("user-3", { current }), Number(available));
    }
    for (const unknown of ["nobody", "", undefined]) {
      assert.equal(await crm.getUserCredits(unknown), undefined);
    }
  }
  assert.deepEqual([...balances].sort(), ["nobody", "user-2", "user-3"]);
});

test("getUserCredits finds the account, also without a session", async (t) => {
  const origin = await startOrigin("--kinds=saas");
  await origin.put("123/credit-balances/org-1", '{"availableCredits":7.5}');
  const node = await startNode(origin, { kinds: { preset: "saas" } });
  const http1 = await startNginx(
    (at) => `server { listen ${at}; location / { proxy_pass ${node.url}; } }`,
  );
  for (const url of [node.url, `http://127.0.0.1:${http1}`]) {
    const crm = consumerOf(connect(t, url));
    assert.equal(await crm.getUserCredits("user-1"), 7.5);
    assert.equal(await crm.getUserCredits("nobody"), undefined);
  }
});

test("getUserCredits follows the payer, and rejects in an outage", async () => {
  const client = new FakeClient()
    .setUser(123, "ann", { roles: [], account: "org", credits: 0 })
    .setUser(123, "bob", { roles: [], credits: "2.50" })
    .setBalance(123, "org", "unlimited")
    .setBalance(123, 123, 9);
  const crm = consumerOf(client);
  const wanted = { user: [0, 2.5], account: [Infinity, undefined], tenant: [9, 9] };
  for (const [payer, want] of Object.entries(wanted)) {
    client.setDecisions({ payer });
    assert.deepEqual(await Promise.all(["ann", "bob"].map(crm.getUserCredits, crm)), want);
  }
  client.setState("unavailable");
  await assert.rejects(crm.getUserCredits("ann"), { code: "unavailable" });
});
