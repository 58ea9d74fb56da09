import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { affords, parseAmount, parseQuantity, times } from "../dist/amount.js";
import { parseCost } from "../dist/documents.js";
import { ActiveStatuses, allows, decide } from "../dist/rules.js";
import { inRepository } from "./servers.mjs";

let seed = 1;
function random(n) {
  seed = (seed * 48271) % 2147483647;
  return seed % n;
}
const pick = (list) => list[random(list.length)];
const some = (max, make) => Array.from({ length: random(max + 1) }, make);

test("the decision cases of the node", () => {
  const file = JSON.parse(readFileSync(inRepository("rpc/internal/decision/testdata/cases.json")));
  assert.ok(file.cases.length > 50);
  for (const c of file.cases) {
    const { type, tenant, operation, user, active, unavailable, want } = { ...file, ...c };
    const documents = { ...file.documents, ...c.documents };
    const get = (kind, key) =>
      unavailable?.includes(`${kind}/${key}`)
        ? undefined
        : { json: documents[`${kind}/${key}`] ?? undefined };
    const terms = { active: new ActiveStatuses(active), payer: "user", ...c.options };
    const quantity = c.quantity && parseQuantity(c.quantity);
    const q = { type, tenant, operation, user, quantity };
    const d = decide(q, { terms, final: true, get });
    if (c.names) assert.deepEqual([d.role, d.roles], [c.names.role, c.names.roles], c.name);
    const allowed = allows(q, { terms, final: true, get });
    assert.equal(allowed, want.error ? undefined : want.reasons.length === 0, c.name);
    assert.deepEqual(
      d && [d.allowed, d.reasons.map((reason) => reason.code), d.cost, d.available],
      want.error ? undefined : [want.reasons.length === 0, want.reasons, want.cost, want.available],
      c.name,
    );
  }
});

test("each star in an exception stands for any text", () => {
  const terms = { active: new ActiveStatuses(["active"]), exceptions: true };
  const text = () => some(6, () => pick(["a", "😀", "*"])).join("");
  for (let i = 0; i < 20_000; i++) {
    const [exception, operation] = [text(), text()];
    const document = { status: "active", roles: ["r"], permissions: ["*"], except: [exception] };
    const get = () => ({ json: JSON.stringify(document) });
    const { allowed } = decide({ type: "permit", operation }, { terms, get });
    const pattern = new RegExp(`^${exception.replaceAll("*", ".*")}$`, "u");
    assert.equal(allowed, !pattern.test(operation), `${exception} and ${operation}`);
  }
});

test("a sorted role agrees with a scan of its permissions and exceptions", () => {
  const terms = { active: new ActiveStatuses(["active"]), exceptions: true };
  // These sort on both sides of the star, and differently by code unit and by code point.
  const text = (max) => some(max, () => pick([..."aab!é😀\uff21*"])).join("");
  const covers = (permission, operation) =>
    permission === operation ||
    (permission.endsWith("*") && operation.startsWith(permission.slice(0, -1)));
  const excepts = (exception, operation) =>
    new RegExp(`^${exception.replaceAll("*", ".*")}$`, "u").test(operation);
  const counts = { true: 0, false: 0 };
  for (let i = 0; i < 1000; i++) {
    const permissions = some(40, () => pick([..."ab!"]) + text(2) + pick(["", "", "*"]));
    const except = some(6, () => pick([..."aab*"]) + pick([..."ab!"]) + text(2));
    const role = { json: JSON.stringify({ permissions, except }) };
    const status = { json: '{"status":"active","roles":["r"]}' };
    const get = (kind) => (kind === "role" ? role : status);
    for (const operation of [...permissions, ...except, ...some(20, () => text(4))]) {
      const want =
        permissions.some((p) => covers(p, operation)) && !except.some((e) => excepts(e, operation));
      const got = allows({ type: "permit", operation }, { terms, get });
      assert.equal(got, want, `${operation} in ${role.json}`);
      counts[want]++;
    }
  }
  assert.ok(counts.true > 5000 && counts.false > 5000, JSON.stringify(counts));
});

test("amounts compare and multiply like integers of any size", () => {
  const amount = () => {
    const whole = pick(["", "-"]) + pick(["0", "1", "10", "9007199254740992", "9007199254740993"]);
    const fraction = some(3, () => pick("0019")).join("");
    const power = random(5) - 2;
    const text = whole + (fraction && `.${fraction}`) + (power ? pick("eE") + power : "");
    return [
      parseAmount(text),
      BigInt(whole + fraction) * 10n ** BigInt(5 + power - fraction.length),
    ];
  };
  for (let i = 0; i < 20_000; i++) {
    const [[a, x], [b, y]] = [amount(), amount()];
    assert.equal(affords(a, b), x >= y, `${a.text} and ${b.text}`);
    const quantity = parseQuantity(b.text);
    assert.equal(quantity !== undefined, y > 0, b.text);
    if (!quantity) continue;
    const [total, want] = [times(a, quantity), parseAmount(`${x * y}e-10`)];
    for (const got of [total, parseAmount(total.text)]) {
      assert.deepEqual({ ...got, text: "" }, { ...want, text: "" }, `${a.text} times ${b.text}`);
    }
  }
  for (const text of [
    "",
    "+1",
    "01",
    "1.",
    ".1",
    "1e",
    "0x1",
    " 1",
    "1\n",
    "NaN",
    "1e2147483648",
  ]) {
    assert.equal(parseAmount(text), undefined, text);
  }
});

test("the search for a field agrees with JSON.parse", () => {
  const text = () => pick(["cost", some(5, () => pick('"\\{}[]:, é')).join("")]);
  const value = (depth) =>
    [
      () => random(100),
      text,
      () => some(3, () => value(depth - 1)),
      () => Object.fromEntries(some(4, () => [text(), value(depth - 1)])),
    ][random(depth > 0 ? 4 : 2)]();
  for (let i = 0; i < 20_000; i++) {
    const document = value(3);
    const json = JSON.stringify(document, null, random(2));
    assert.equal(
      parseCost(json)?.text,
      typeof document.cost === "number" ? `${document.cost}` : undefined,
      json,
    );
  }
});

test("statuses fold like a node's, and are no patterns", () => {
  const active = new ActiveStatuses(["a.(b", "ενεργός", "groß", "active"]);
  for (const status of ["A.(B", "ενεργόσ", "GROß"]) assert.ok(active.has(status), status);
  for (const status of ["ax(b", "GROSS", "actıve", "active\n"])
    assert.ok(!active.has(status), status);
});
