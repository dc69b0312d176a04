/** The compiler checks this file. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fakeOutbox } from "../../testing.ts";
import type { Outbox } from "../mod.ts";

test("first takes nothing, or a key with its scope", () => {
  const events: Outbox<null, string, boolean> = fakeOutbox({ sync: true });
  assert.ok(events.first(null) && events.first(null, { key: "1", scope: "credits" }));
  // @ts-expect-error: A scope needs a key.
  assert.throws(() => events.first(null, { scope: "credits" }));
  // @ts-expect-error: A key needs a scope.
  assert.throws(() => events.first(null, { key: "1" }));
  // @ts-expect-error: A key is a text.
  assert.throws(() => events.first(null, { key: 1, scope: "credits" }));
  // @ts-expect-error: A text names no scope.
  assert.throws(() => events.first(null, "1"));
});
