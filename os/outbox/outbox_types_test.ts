/** The compiler checks this file. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { DatabaseOutbox, Outbox } from "../mod.ts";

test("a fake whose first takes only a text is an outbox of both types", () => {
  const fake: Outbox<null, string, boolean> = {
    publish: () => "1",
    publishAll: () => [],
    cancelEvent: () => false,
    first: (_, id) => id?.startsWith("new") ?? false,
  };
  const opened: DatabaseOutbox<null, string, boolean> = fake;
  const annotated: Outbox<null, string, boolean> = opened;
  assert.equal(annotated.first(null, "new order"), true);
  // @ts-expect-error: A scope needs a key.
  assert.throws(() => opened.first(null, { scope: "credits" }));
});
