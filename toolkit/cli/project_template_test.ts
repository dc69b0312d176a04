// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { EDGE_TEMPLATES, TEMPLATES } from "./project_template.ts";

test("each project for Deno turns off the warning about the signal of a request", () => {
  const flagsOf = (template) =>
    JSON.parse(template.manifests("shop", { path: "./vendor/muon" })["deno.json"]).unstable;
  assert.deepEqual(flagsOf(TEMPLATES.deno), ["kv", "no-legacy-abort"]);
  assert.deepEqual(flagsOf(EDGE_TEMPLATES.deno), ["kv", "no-legacy-abort", "cron"]);
});
