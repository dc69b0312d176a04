import assert from "node:assert/strict";
import { test } from "node:test";
import { system } from "../../../mod.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { readPostgresAddress } from "./address.ts";
import { type Postgres, PostgresClient } from "./postgres.ts";

/** A package that connects to nothing. */
const postgres = (() => ({
  unsafe: () => ({
    execute: () => Promise.resolve(Object.assign([{ pid: 1, only: "off" }], { state: { pid: 1 } })),
  }),
  end: () => Promise.resolve(),
})) as unknown as Postgres;

test("work may wait long behind other work, and all work fails together when the server falls silent", async () => {
  const clock = new VirtualClock();
  const address = await readPostgresAddress(
    "postgres://shop:secret@db.test/shop?sslmode=disable",
    await system(),
  );
  await using link = new PostgresClient({
    postgres,
    address,
    clock,
    connections: 1,
    prepare: () => Promise.resolve(),
  });
  const outcomes: string[] = [];
  for (const seconds of [9, 18, 27, 100, 101]) {
    link.run(() => sleep(clock, seconds * 1_000), { writes: true })
      .then(() => outcomes.push("done"), (error) => outcomes.push(error.failure));
  }
  await clock.advance(36_000);
  assert.deepEqual(outcomes, ["done", "done", "done"]);
  await clock.advance(2_000);
  assert.deepEqual(outcomes.slice(3), ["unknown", "unknown"]);
});
