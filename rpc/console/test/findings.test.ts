import assert from "node:assert/strict";
import { test } from "node:test";
import { ailment, type Facts, findings, toneOf } from "../src/lib/findings.ts";

const node = (name: string, degraded: string[] = [], reasons: string[] = []) => ({
  name,
  state: "ready",
  degraded,
  reasons,
});
const find = (facts: Partial<Facts>) =>
  findings({ members: [], silent: [], withoutRedis: [], faults: [], troubled: [], ...facts });
const sentences = (facts: Partial<Facts>) =>
  find(facts).map((f) => `${f.subject.text} ${f.predicate}`.replaceAll("\u00a0", " "));

const bus = "bus connection 0 is not live: connection refused";
const origin = "the origin does not answer: timeout";

test("healthy nodes have no findings", () => {
  assert.deepEqual(find({ members: [node("a"), { name: "b", state: "ready" }] }), []);
});

test("the worst comes first, and each trouble is said once", () => {
  const peer = "peer d is unreachable at 10.0.0.4:7070: timeout";
  const facts = {
    members: [node("a", [peer, origin]), node("b", [peer], [bus]), node("c", [origin])],
    silent: ["d"],
    withoutRedis: ["b"],
    faults: [{ node: "a", reason: "connect" }],
    troubled: [{ name: "123", faults: 0, doubtful: true }],
  };
  assert.deepEqual(sentences(facts), [
    "The origin does not answer",
    "d does not answer",
    "b has no connection to Redis",
    "Tenant 123 is in doubt",
  ]);
  assert.deepEqual(
    find(facts).map((f) => f.detail),
    ["seen by a and c", peer, "Redis connection 0 is not live: connection refused", undefined],
  );
});

test("Redis lost on all nodes is worse than a silent node", () => {
  assert.deepEqual(sentences({ members: [node("a", [bus]), node("b", [bus])], silent: ["c"] }), [
    "2 nodes have no connection to Redis",
    "c does not answer",
  ]);
});

test("a node that is cut off comes before all that it has lost", () => {
  const members = [node("a", [origin], ["this node is cut off: more words"])];
  assert.equal(sentences({ members, silent: ["b"] })[0], "a is cut off");
});

test("each text of a node is trouble", () => {
  for (const [text, sentence] of [
    ["this node has reached no seed: more words", "a has reached no seed"],
    ["the gossip's TCP port of b is closed", "a has trouble with the gossip's TCP port"],
    ["peer b is unreachable at b:7070: timeout", "a cannot reach every other node"],
    ["the query of kind role fails: denied", "a cannot run the query of role"],
    ["something new: a cause. Some advice", "a is degraded: something new"],
  ] as const) {
    const members = [node("a", [text]), node("b")];
    assert.deepEqual(sentences({ members }), [sentence]);
    assert.deepEqual(find({ members }).map(toneOf), ["bad"]);
    assert.equal(ailment(node("a", [text])), "degraded");
  }
});

test("a lost database explains the origin and the proof", () => {
  const texts = ["no proof of the database's changes", "no connection to the database", origin];
  assert.deepEqual(sentences({ members: [node("a", texts)] }), [
    "a cannot connect to the database",
  ]);
});

test("a start is no trouble, unless the node is stuck", () => {
  const joining = (reason: string) => ({
    members: [{ ...node("a", [], ["not in the ring yet", reason]), state: "joining" }],
  });
  assert.deepEqual(find(joining(bus)).map(toneOf), ["busy"]);
  assert.deepEqual(sentences(joining("this node cannot read kind role: status 401")), [
    "a is not ready: this node cannot read kind role",
    "a is joining",
  ]);
});

test("shadow mode and a tenant at its limit are no trouble of a node", () => {
  const a = node("a", [
    "refused requests pass, because gateway.report_only is on",
    "refusing work: limit of tenant_rate reached",
  ]);
  assert.deepEqual(find({ members: [a] }).map(toneOf), ["good", "good"]);
  assert.equal(ailment(a), undefined);
});
