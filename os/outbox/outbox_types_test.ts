/** The compiler checks this file. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Resource } from "../../mod.ts";
import { fakeOutbox } from "../../testing.ts";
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

test("code that derives its types from an opened outbox may take the id for a text", () => {
  const real: DatabaseOutbox<null, string, boolean> = fakeOutbox({ sync: true });
  const seen = new Set(["1"]);
  const inferred: typeof real = { ...real, first: (_, id) => !seen.has(id!) };
  const annotated: typeof real = { ...real, first: (_: unknown, id: string | undefined) => !seen.has(id!) };
  const lengthOf = (...[, id]: Parameters<typeof real.first>) => id?.length;
  const resource: Resource<typeof real> = { name: "outbox", open: () => real };
  resource satisfies Resource<Outbox<null, string, boolean>>;
  assert.ok(!inferred.first(null, "1") && annotated.first(null, "2"));
  assert.equal(lengthOf(null, "12"), 2);
  assert.ok(real.first(null) && real.first(null, { key: "1", scope: "credits" }));
  // @ts-expect-error: A key is a text.
  assert.throws(() => real.first(null, { key: 1 }));
});
