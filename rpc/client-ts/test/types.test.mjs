import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

test("the types compile with strict flags, and without @types/node", () => {
  const flags = "--ignoreConfig --noEmit --strict --exactOptionalPropertyTypes --module nodenext";
  const { status, stdout } = spawnSync(
    "node_modules/.bin/tsc",
    [...flags.split(" "), "--declaration", "test/types.mts"],
    { cwd: new URL("..", import.meta.url), encoding: "utf8" },
  );
  assert.deepEqual({ status, stdout }, { status: 0, stdout: "" });
});
