/** Several services on one outbox that needs no server. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as z from "zod";
import { type Context, createService, Method, Service, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { laneTests, sharedLimitTests } from "../../tests/support/outbox/lane_suite.ts";
import { moveTests } from "../../tests/support/outbox/move_suite.ts";
import { inKv, inSqlite } from "../../tests/support/outbox/storages.ts";
import { outbox } from "../mod.ts";

describe("the outbox of a store", () => sharedLimitTests(inKv));
describe("the outbox of a store, whose broker moves", () => moveTests(inKv));
describe("an outbox in SQLite", () => laneTests(inSqlite));

test("each service of one process has its own lane, and no header of the outbox reaches a subscriber", async () => {
  const { database, transact, column } = inSqlite();
  const events = outbox(database, { lane: "service" });
  const serviceOf = (name: string) => {
    @Service(name, { uses: [events] })
    class Writer {
      @Method({ input: z.number() })
      write(delay: number, ctx: Context) {
        return transact((open) => ctx.use(events).publish(open, "a", name, { delay }));
      }
    }
    return Writer;
  };
  const metadata = Promise.withResolvers();
  await using process = createService({ ...inMemory(), log: SILENT })
    .handle(serviceOf("billing")).handle(serviceOf("accounts"))
    .subscribe("a", (_, ctx) => metadata.resolve(JSON.stringify(ctx.metadata)), { everyNode: true });
  await process.start();
  for (const name of ["billing", "accounts", "billing"]) await process.client(name).write(60_000);
  const lanes = await column("SELECT header ->> 'Micro-Outbox-Lane' FROM muon_outbox ORDER BY position");
  assert.deepEqual(lanes, ["4005570295afd25c", "769ca48154530abd", "4005570295afd25c"]);
  await process.client("accounts").write(0);
  assert.doesNotMatch(await metadata.promise, /outbox/i);
});

test("the second argument of outbox is checked", () => {
  const { database } = inSqlite();
  assert.throws(() => outbox(database, { lane: "billing" }), /"lane".*"common" or "service".*billing/);
  assert.throws(() => outbox(database, { lanes: "service" }), /Unknown option "lanes" of outbox/);
  for (const options of [{ lane: "service", run: "query" }, null]) {
    assert.throws(() => outbox(database, options), /The second argument of outbox/);
  }
  assert.equal(outbox(database, { lane: undefined }).name, "outbox");
});
