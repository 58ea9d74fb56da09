// Values with integers that a number cannot hold.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { parseValue } from "../dist/documents.js";
import { fresh, scriptedNode } from "./scripted.mjs";
import { connect, folder, near, newCertificate } from "./servers.mjs";

const ID = "653247040368672769";

test("only an integer beyond the safe ones becomes a string", () => {
  for (const [json, want] of [
    [ID, ID],
    [`{"a":[-${ID}, ${ID}.0],"${ID}":7}`, { a: [`-${ID}`, ID], [ID]: 7 }],
    ["[9007199254740991,9007199254740992]", [9007199254740991, "9007199254740992"]],
    ["18446744073709551615", "18446744073709551615"],
    [`["${ID}","\\" ${ID}","\\\\",${ID}]`, [ID, `" ${ID}`, "\\", ID]],
    ["[0.30000000000000004,1.2345678901234566e25]", [0.30000000000000004, 1.2345678901234566e25]],
  ]) {
    assert.deepEqual(parseValue(json), want, json);
  }
  for (const json of [`{${ID}:1}`, `0${ID}`]) assert.throws(() => parseValue(json), SyntaxError);
  const escapes = "\n".repeat(2_000_000);
  assert.deepEqual(parseValue(`[${JSON.stringify(escapes)},${ID}]`), [escapes, ID]);
});

test("any whole number keeps its digits, and its neighbors stay as they are", () => {
  let seed = 1n;
  for (let i = 0; i < 2000; i++) {
    seed = BigInt.asIntN(64, seed * 6364136223846793005n + 1442695040888963407n);
    const number = seed >> BigInt(i % 24);
    const text = `${String.fromCharCode(i % 128)}${number}"`;
    const [before, got] = parseValue(`[${JSON.stringify(text)},${number}]`);
    const type = Number.isSafeInteger(Number(number)) ? "number" : "string";
    assert.deepEqual([before, String(got), typeof got], [text, String(number), type]);
  }
});

test("reads, copies, and watches have all digits", async (t) => {
  const node = await scriptedNode(t);
  const value = Buffer.from(`{"value":${ID}}`);
  node.respond = () => ({ ...fresh(0), result: { ...fresh(0).result, value } });
  const client = connect(t, node.url);
  assert.equal((await client.getConfig("t", "a")).value, ID);
  assert.deepEqual((await client.getUserProfile("t", "ann")).value, { value: ID });
  assert.deepEqual((await near(() => client.get("t", "user", "ann"))).value, { value: ID });

  const cert = newCertificate();
  const secure = await scriptedNode(t, { cert, key: readFileSync(`${folder}/tenantry.key`) });
  secure.batchGet = () => ({ results: [node.respond().result] });
  secure.watch = async function* () {
    yield { what: { case: "change", value: { kind: "user", key: "ann", effect: 1, value } } };
  };
  const other = connect(t, secure.url, { tls: { ca: cert, servername: "localhost" } });
  const [item] = await other.batchGet("t", [{ kind: "user", key: "ann" }]);
  assert.deepEqual(item.value, { value: ID });
  const { value: change } = await other.watch("t").next();
  assert.deepEqual(change.value, { value: ID });
});
