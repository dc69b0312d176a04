import assert from "node:assert/strict";
import { test } from "node:test";
import { StatsTable } from "./stats_table.ts";

test("unknown names share one counter after the first hundred, and known names have their own", () => {
  const table = new StatsTable((name) => ({ name, count: 0 }));
  for (let i = 0; i < 1_000; i++) table.of(`garbage ${i}`, false).count++;
  table.of("greeter", true).count++;
  table.of("greeter", false).count++;
  const all = [...table.values()];
  assert.equal(all.length, 102);
  assert.equal(all.find(({ name }) => name === "other")!.count, 900);
  assert.equal(all.find(({ name }) => name === "greeter")!.count, 2);
  for (let i = 0; i < 20_000; i++) table.of(`known ${i}`, true);
  assert.ok([...table.values()].length <= 10_001);
});
