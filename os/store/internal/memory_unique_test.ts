/** In a busy process, a row of the store `memory` expires before its timer removes it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { SteppedClock } from "../../../tests/support/stepped_time.ts";
import { KvMemory } from "../drivers/memory.ts";
import { MemoryUniqueIndex } from "./memory_unique.ts";

const row = (key, email) => ({ key: `users/${key}`, value: utf8(JSON.stringify({ email })) });

for (
  const [how, end] of Object.entries({
    "removed by its timer": ({ clock }) => clock.advance(100),
    "deleted": ({ memory }) => memory.commit([{ key: "users/old", value: null }]),
    "written again": ({ memory }) => memory.commit([row("old", "other")]),
  })
) {
  test(`an expired row that is ${how} does not free a value that another row has taken since`, async () => {
    const clock = new SteppedClock();
    const memory = new KvMemory({ clock });
    memory.unique.set("users/email", new MemoryUniqueIndex({ table: "users", field: "email" }, []));
    memory.commit([{ ...row("old", "a"), ttl: 100 }]);
    clock.block(100);
    memory.commit([row("new", "a")]);
    await end({ clock, memory });
    assert.throws(() => memory.commit([row("twin", "a")]), { status: "already_exists" });
  });
}
