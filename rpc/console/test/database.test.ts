import assert from "node:assert/strict";
import { test } from "node:test";
import { causes, databaseTrouble, followsDatabase } from "../src/lib/database.ts";
import { fault, why } from "../src/lib/explain.js";

const bus = "bus connection 0 is not live: connection refused";
const proof = "no proof of the database's changes, so reads go to the origin: a reason";
const connection = "no connection to the database: connection refused";
const query = "the query of kind role fails: permission denied";
const trouble = (...degraded: string[]) => databaseTrouble({ node: "a", degraded });

test("the worst problem with the database is named", () => {
  assert.equal(databaseTrouble({ node: "a" }), undefined);
  assert.equal(trouble(bus), undefined);
  assert.match(trouble(bus, proof)?.text ?? "", /^has no proof/);
  assert.equal(trouble(proof)?.down, false);
  assert.equal(trouble(proof, query)?.text, "cannot run the query of role");
  assert.equal(trouble(proof, connection)?.down, true);
});

test("a lost connection explains the lost proof", () => {
  assert.deepEqual(causes([bus, proof, connection]), [bus, connection]);
  assert.deepEqual(causes([bus, proof]), [bus, proof]);
});

test("the channel of rows shows that a tenant follows the database", () => {
  assert.ok(followsDatabase({ channels: ["crm:1:roles", "crm:1:~rows"] }));
  assert.ok(!followsDatabase({ channels: ["crm:1:roles"] }));
  assert.ok(!followsDatabase({}));
});

test("a stale answer was not read from the origin", () => {
  const answer = { source: "ORIGIN", age: "20s", node: "a" };
  assert.match(why({ ...answer, state: "FRESH" }), /^Read from the origin/);
  assert.match(why({ ...answer, state: "STALE" }), /^From memory/);
});

test("several rows for a key are no problem of JSON", () => {
  const text = 'kind plan has several rows for the key "1", with different documents';
  assert.match(fault({ reason: "malformed", text }), /^A query has different rows/);
  assert.match(fault({ reason: "malformed" }), /JSON, or a query/);
});
