/** Which lane the events of an outbox get. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { outbox } from "../mod.ts";

for (const [lane, hasOwnLane] of [[undefined, true], ["service", true], ["common", false]]) {
  test(`with lane: ${lane}, a service ${hasOwnLane ? "has its own" : "uses the common"} lane`, async () => {
    const sql = new DatabaseSync(":memory:");
    const events = outbox({ name: "sql", open: () => sql }, { lane });
    @Service("writer", { uses: [events] })
    class Writer {
      @Method()
      write(delay, ctx) {
        sql.exec("BEGIN");
        ctx.use(events).publish(sql, "written", delay, { delay });
        sql.exec("COMMIT");
      }
    }
    const arrived = Promise.withResolvers();
    await using service = createService({ ...inMemory({ isolated: true }), log: SILENT })
      .handle(Writer).subscribe("written", arrived.resolve, { everyNode: true });
    await service.start();
    await service.client("writer").write(60_000);
    const rows = sql.prepare("SELECT header ->> 'Micro-Outbox-Lane' AS lane FROM muon_outbox");
    assert.deepEqual(rows.all().map(({ lane }) => lane !== null), [hasOwnLane]);
    await service.client("writer").write(0);
    assert.equal(await arrived.promise, 0);
  });
}
