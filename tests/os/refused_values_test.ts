/** A value that a handler has computed wrongly is the fault of its service, on each path that writes it. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import * as z from "zod";
import { createService, fetchHandler, jsonLogger, Method, Service, topic } from "../../mod.ts";
import { event, kv, outbox, table, transaction } from "../../os/mod.ts";
import { inMemory } from "../../testing.ts";
import { defineWeb } from "../../web/site/mod.ts";

const Invoice = z.object({ cents: z.int(), note: z.string().optional() });
const [bucket, rows] = [kv("inner.bucket", Invoice), table("inner.table", Invoice, { index: ["note"] })];
const sql = { name: "sql", open: () => new DatabaseSync(":memory:") };
const events = outbox(sql);
const paid = topic("inner.paid", z.int());
const checked = topic("inner.checked", z.int().refine(() => Promise.resolve(false)));
const [right, wrong] = [{ cents: 1 }, { cents: 0.5 }];

const PATHS = {
  "set in a bucket": (ctx) => ctx.use(bucket).set("a", wrong),
  "set in a table": (ctx) => ctx.use(rows).set("a", wrong),
  "update": (ctx) => ctx.use(rows).update("a", () => wrong),
  "a transaction": (ctx) => transaction(ctx, (tx) => tx.use(rows).set("a", wrong)),
  "a text that is too long for an index": (ctx) =>
    ctx.use(rows).set("a", { ...right, note: "x".repeat(2_000) }),
  "the event of a write": (ctx) => ctx.use(rows).set("a", right, { publish: event(paid, 0.5) }),
  "an event with an asynchronous schema": (ctx) =>
    ctx.use(rows).set("a", right, { publish: event(checked, 1) }),
  "publish": (ctx) => ctx.publish(paid, 0.5),
  "an outbox"(ctx) {
    ctx.use(sql).exec("BEGIN");
    try {
      ctx.use(events).publish(ctx.use(sql), paid, 0.5);
    } finally {
      ctx.use(sql).exec("ROLLBACK");
    }
  },
};

for (const [name, write] of Object.entries(PATHS)) {
  test(`${name}: the browser gets 500 without names, and the log has the error`, async () => {
    @Service("shop", { uses: [bucket, rows, events] })
    class Shop {
      @Method({ http: "POST /order" })
      async order(_, ctx) {
        await write(ctx);
      }
    }
    const lines = [];
    const log = jsonLogger((line) => lines.push(JSON.parse(line)), { level: "error" });
    const web = defineWeb({ hosts: ["localhost"] });
    await using service = createService({ ...inMemory({ isolated: true }), log, web }).handle(Shop);
    const handle = fetchHandler(service);
    await service.start();
    const request = new Request("http://localhost/order", { method: "POST" });
    const response = await handle(request, { clientAddress: "127.0.0.1" });
    assert.equal(response.status, 500);
    assert.doesNotMatch(await response.text(), /inner|cents|issues/);
    assert.match(lines.find(({ message }) => message === "call failed").detail, /inner\./);
  });
}
