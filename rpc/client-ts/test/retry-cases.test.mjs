// The cases of the retry rule that all libraries share. Their file explains the words.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Code, ConnectError } from "@connectrpc/connect";
import { KnowledgeSchema } from "../dist/gen/tenantry/v1/cache_pb.js";
import { scriptedNode } from "./scripted.mjs";
import { connect, folder, inRepository, newCertificate } from "./servers.mjs";

const cert = newCertificate();
const STATES = { fresh: 1, provisional: 2, stale: 3 };
const RULES = { outdated: 2, unversioned: 0 };
const ERRORS = {
  cold: { reason: "connect", knowledge: { ofChange: false } },
  changed: { reason: "connect", knowledge: { ofChange: true } },
  refused: { reason: "stale", knowledge: { ofChange: false } },
  mixed: { reason: "stale", knowledge: { ofChange: true } },
  untold: { reason: "connect" },
  busy: { reason: "busy" },
};

function freshnessOf(level) {
  return { state: STATES[level] ?? STATES.fresh, current: level !== "noncurrent" };
}

function toConnectError({ reason, knowledge }) {
  const error = new ConnectError(reason, Code.Unavailable);
  const info = Buffer.from([10, reason.length, ...Buffer.from(reason)]);
  error.details.push({ type: "google.rpc.ErrorInfo", value: info });
  if (knowledge) error.details.push({ desc: KnowledgeSchema, value: knowledge });
  return error;
}

function decisionsOf([first, ...words]) {
  if (ERRORS[first]) throw toConnectError(ERRORS[first]);
  const results = words.map((word) => ({ allowed: word === "yes" }));
  return { ...results[0], results, freshness: freshnessOf(first), rules: RULES[first] ?? 3 };
}

function itemOf([first, value]) {
  if (first === "busy") throw toConnectError(ERRORS.busy);
  if (ERRORS[first]) return { error: { code: "unavailable", ...ERRORS[first] } };
  const freshness = freshnessOf(first);
  if (value === "absent") return { error: { code: "not_found", reason: "absent" }, freshness };
  return { value: Buffer.from(value), freshness };
}

async function describe(client, call) {
  const options = { current: call.startsWith("current ") };
  if (call.endsWith("read")) {
    const [entry] = await client.batchGet("t", [{ kind: "config", key: "a" }], options);
    if (entry instanceof Error) throw entry;
    return `${entry.freshness.state} ${entry.value}`;
  }
  if (call.startsWith("tolerant ")) options.acceptStaleMs = 3_600_000;
  const all = call.endsWith("decision")
    ? [await client.authorize("t", "0", "ann", options)]
    : await client.authorizeMany("t", ["0", "1"], "ann", options);
  return [all[0].freshness.state, ...all.map((d) => (d.allowed ? "yes" : "no"))].join(" ");
}

function describeError({ code, reason, message }) {
  const asksForUpgrade = message.includes("too old for this library; upgrade it to 0.8.0");
  if (code === "unavailable" && reason === "old_node" && asksForUpgrade) return "too old";
  return code === "not_found" ? "absent" : code;
}

test("the retry cases of all libraries", async (t) => {
  // The replies come in turn, whichever node gets the request. The last one repeats.
  let replies = [];
  let requests = 0;
  const next = () => {
    requests++;
    return (replies.length > 1 ? replies.shift() : replies[0]).split(" ");
  };
  const urls = [];
  for (let i = 0; i < 4; i++) {
    const node = await scriptedNode(t, { cert, key: readFileSync(`${folder}/tenantry.key`) });
    node.authorize = () => decisionsOf(next());
    node.authorizeMany = () => decisionsOf(next());
    node.batchGet = () => ({ results: [itemOf(next())] });
    node.pong.node = `n${i}`;
    urls.push(node.url);
  }
  const text = readFileSync(inRepository("rpc/internal/retry/testdata/libraries.txt"), "utf8");
  const lines = text.split("\n").filter((line) => line && !line.startsWith("#"));
  assert.ok(lines.length > 0);
  for (const line of lines) {
    const [, call, given, want] = /^(.+): (.+) -> (.+)$/.exec(line);
    await t.test(`${call}: ${given}`, async (t) => {
      replies = given.split(" | ");
      const tls = { ca: cert, servername: "localhost" };
      const client = connect(t, urls.slice(0, replies.length), { tls, nearCache: undefined });
      const [each, calls] = call === "peak" ? ["decision", 300] : [call, 1];
      requests = 0;
      for (let i = 0; i < calls; i++) {
        const got = await describe(client, each).catch(describeError);
        assert.equal(got, want);
      }
      assert.ok(requests <= calls + calls / 10 + 20, `${requests} requests`);
    });
  }
});
