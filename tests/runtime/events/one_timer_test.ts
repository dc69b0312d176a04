/** A service without buckets reaches the timers in its store. */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { after, test } from "node:test";
import * as z from "zod";
import { connect } from "../../../mod.ts";
import { event, kv, outbox, table } from "../../../os/mod.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import { outboxes } from "../../../runtime/events/outboxes.ts";

const root = mkdtempSync(join(tmpdir(), "muon-one-timer-"));
after(() => rmSync(root, { recursive: true, force: true }));
const TIMER = { id: "ann", delay: 3e6 };

function newSetUp() {
  const folder = mkdtempSync(join(root, "files-"));
  const settings = { kv: `sqlite:${join(folder, "kv.db")}`, db: `sqlite:${join(folder, "tables.db")}` };
  const broker = `sqlite:${join(folder, "events.db")}`;
  return {
    folder,
    options: { registry: "memory", transport: "memory", logLevel: "error", broker, settings },
  };
}

const holders = { bucket: kv("visits", z.object({})), table: table("visits", z.object({})) };
for (const [kind, visits] of Object.entries(holders)) {
  test(`a process without a ${kind} replaces and cancels the timer of a write`, async () => {
    const { options } = newSetUp();
    await using desk = await connect(options);
    assert.equal(await desk.cancelEvent("due", "ann"), false);
    await using clinic = await connect(options);
    const write = () => clinic.use(visits).set("ann", {}, { publish: event("due", "old", TIMER) });
    const written = () => clinic.use(outboxes).keepers[0].messages.findScheduled({ limit: 10 });

    await write();
    assert.equal((await written()).length, 1);
    assert.equal(await desk.cancelEvent("due", "ann"), true);
    assert.deepEqual(await written(), []);

    await write();
    await desk.publish("due", "new", TIMER);
    assert.deepEqual((await written()).map(({ message }) => text(message.body)), ['"new"']);
    assert.equal(await clinic.use(visits).cancelEvent("due", "ann"), true);
    assert.equal(await desk.cancelEvent("due", "ann"), false);
  });
}

test("a timer in the broker creates no store", async () => {
  const { folder, options } = newSetUp();
  await using desk = await connect(options);
  await desk.publish("due", "new", TIMER);
  assert.equal(await desk.cancelEvent("due", "ann"), true);
  assert.deepEqual(["kv.db", "tables.db"].filter((name) => existsSync(join(folder, name))), []);
});

for (const [first, second] of [["bucket", "table"], ["bucket", "outbox"], ["outbox", "table"]]) {
  test(`the timers of a topic in a ${first} and in a ${second} are refused`, async () => {
    const sql = new DatabaseSync(":memory:");
    const events = outbox({ name: "sql", open: () => sql });
    await using clinic = await connect(newSetUp().options);
    async function set(place, topic, options) {
      if (place !== "outbox") {
        return await clinic.use(holders[place]).set("ann", {}, { publish: event(topic, 1, options) });
      }
      sql.exec("BEGIN");
      using _ = { [Symbol.dispose]: () => sql.exec("COMMIT") };
      return clinic.use(events).publish(sql, topic, 1, options);
    }
    await set(first, "due", TIMER);
    await assert.rejects(set(second, "due", TIMER), {
      name: "TypeError",
      message: /timers of "due" are in the /,
    });
    await set(first, "due", TIMER);
    await set(second, "other", TIMER);
    await set(second, "due", { delay: TIMER.delay });
    await set(second, "due", { id: TIMER.id });
  });
}
