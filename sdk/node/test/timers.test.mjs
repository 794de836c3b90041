import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../dist/timers.js";

test("a deadline that has already passed prints no warning", async () => {
  const warnings = [];
  process.on("warning", (warning) => warnings.push(warning.name));
  await sleep(-2);
  assert.deepEqual(warnings, []);
});
