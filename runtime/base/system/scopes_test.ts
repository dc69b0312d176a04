import assert from "node:assert/strict";
import { test } from "node:test";
import { SILENT } from "../log/logger.ts";
import { createScopeRunner, scoped } from "./scopes.ts";

test("the result and the error of the work reach the caller, and are no failure of withScope", () => {
  const logged = [];
  const log = { ...SILENT, error: (message) => logged.push(message) };
  const parse = scoped(createScopeRunner((begin) => begin(), { platform: {}, log }), JSON.parse);
  assert.equal(parse("7"), 7);
  assert.throws(() => parse("{"), SyntaxError);
  assert.deepEqual(logged, []);
});

test("without scopes, the work is not wrapped", () => {
  assert.equal(scoped(undefined, JSON.parse), JSON.parse);
});
