import assert from "node:assert/strict";
import { test } from "node:test";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { BilledDenoKv } from "../../../tests/support/fakes/billed_deno_kv.ts";
import plugin from "./deno.ts";

/** Opens the store on a database whose first attempts to open fail. Returns the store or the error. */
async function openAfter(failures, message) {
  const database = new BilledDenoKv();
  let attempts = 0;
  const openDenoKv = () => attempts++ < failures ? Promise.reject(new Error(message)) : database;
  const { clock } = database;
  const system = { ...createVirtualSystem({ clock }), random: { next: () => 0.5 }, platform: { openDenoKv } };
  let result;
  plugin.create({ system, log: SILENT }).then((kv) => result = { kv }, (error) => result = { error });
  await database.clock.nextTurn();
  await database.clock.advance(6_000);
  return { ...result, attempts };
}

test("the store opens a file that another process is just creating", async () => {
  const { kv, error, attempts } = await openAfter(3, "database is locked");
  assert.deepEqual([error, attempts], [undefined, 4]);
  assert.equal(await kv.get("b/a"), undefined);
});

test("a file that stays locked fails the start after 5 s", async () => {
  const { error, attempts } = await openAfter(Infinity, "database is locked");
  assert.match(error.message, /database is locked/);
  assert.ok(attempts > 10 && attempts < 40, `${attempts} attempts`);
});

test("another error at the start is not tried again", async () => {
  const { error, attempts } = await openAfter(1, "unable to open database file");
  assert.deepEqual([error.message, attempts], ["unable to open database file", 1]);
});
