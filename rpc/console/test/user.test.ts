import assert from "node:assert/strict";
import { test } from "node:test";
import cases from "../../../cmd/tenantry/internal/cli/explain/testdata/cases.json";
import { readReport } from "../src/user/report.ts";
import { amount, identifier, parse } from "../src/user/values.ts";

for (const c of cases) {
  test(c.name, async () => {
    const freshness = { state: c.stale ? "STALE" : "FRESH" };
    const source = {
      tenant: "acme",
      activeStatuses: ["active", "trial"],
      options: c.options,
      hasCosts: !c.free,
      kinds: ["credit-balance"],
      async get(kind, key) {
        const entry = c.entries[`${kind}/${key}`] ?? "not_found";
        if (entry.startsWith("{")) return { value: entry.replaceAll("'", '"'), freshness };
        return { error: { code: entry, message: "a reason" }, freshness };
      },
    };
    const report = await readReport(source, "bob");
    const got = JSON.parse(JSON.stringify(report, (k, v) => (k === "freshness" ? undefined : v)));
    assert.deepEqual(got, { ...got, ...c.want });
  });
}

test("random texts and numbers keep their characters", () => {
  let seed = 1;
  const pick = (letters) => {
    seed = (seed * 48271) % 2147483647;
    return letters[seed % letters.length];
  };
  const random = (letters, length) => Array.from({ length }, () => pick(letters)).join("");
  for (let i = 0; i < 1000; i++) {
    const text = random('"\\1e-.,:{\n', i % 12);
    const id = pick("19") + random("0017", i % 30);
    const number = `0.0${id}e${id.length + 1}`;
    const members = parse(`{"text":${JSON.stringify(text)},"number":${number},"half":${id}.5}`);
    assert.equal(members.text, text);
    assert.equal(amount(members.number), number);
    assert.equal(identifier(members.number), id);
    assert.equal(identifier(members.half), undefined);
  }
});
