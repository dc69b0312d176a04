/** What every outbox in SQL does with its tables, which other namespaces and releases may share. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import type { SqlStorage } from "./storages.ts";
import { type CreateStorage, DAY, down, numbers, start } from "./world.ts";
import { SteppedClock } from "../stepped_time.ts";

/** More rows than one statement of the outbox changes or counts. */
const MANY = 1_001;
const MARKS = "SELECT refused FROM muon_outbox WHERE position > 0 ORDER BY position";

/** Adds the tests for one database. */
export function tableTests(create: CreateStorage<SqlStorage>): void {
  test("a process in a namespace does not publish events that were written without one", async () => {
    await using world = await start(create);
    await world.leave("a", ["for its broker", "for any broker"]);
    await world.query("UPDATE muon_outbox SET refused = 'waits for any' WHERE position = 2");
    const staging = await world.process("a", undefined, { namespace: "staging" });
    await staging.write("a", "own");
    await world.until(() => staging.heard.includes("own"));
    assert.deepEqual(staging.heard, ["own"]);
    const plain = await world.process("a");
    await world.until(() => plain.heard.length === 2);
  });

  test("a process in a namespace leaves the rows of an earlier release to that release", async () => {
    await using world = await start(create);
    let refusal: Error | undefined = new RefusedMessage("too large");
    const staging = await world.process("a", () => refusal, { namespace: "staging" });
    await staging.write("a", "own");
    await world.until(async () => (await staging.state()).refused === 1);
    refusal = undefined;
    await world.putOld("old", '{"color":"#fff"}', '"old"');
    await world.query("UPDATE muon_outbox SET refused = NULL WHERE refused = 'too large'");
    await world.until(() => staging.heard.length > 0);
    assert.deepEqual([staging.heard, await world.old()], [["own"], ["old"]]);
  });

  test("a process in a namespace can reassign all rows of an earlier release", async () => {
    await using world = await start(create);
    const staging = await world.process("a", undefined, { namespace: "staging" });
    const rows = numbers(MANY).map((id) => `('${id}', 'a', '{}', '')`);
    await world.query(`INSERT INTO muon_outbox (id, topic, header, body) VALUES ${rows}`);
    await staging.reassign("other", "new#staging");
    assert.equal((await world.old()).length, MANY);
    assert.equal(await staging.reassign("any", "new#staging"), MANY);
  });

  test("each namespace has its own timers and handled events", async () => {
    await using world = await start(create);
    const processes = [];
    for (const namespace of ["test-2", undefined, "test"]) {
      const process = await world.process("a", undefined, namespace === undefined ? {} : { namespace });
      await process.write("a", "x", { id: "timer", delay: DAY });
      assert.equal(await world.first(process.mesh, "paid"), true);
      processes.push(process);
    }
    for (const { cancel, mesh } of processes) {
      assert.deepEqual([await cancel("a", "timer"), await cancel("a", "timer")], [true, false]);
      assert.equal(await world.first(mesh, "paid"), false);
    }
  });

  test("an event without a time neither replaces a timer of its id, nor can it be canceled", async () => {
    await using world = await start(create);
    const shop = await world.process("a", down);
    await shop.write("a", "timer", { id: "1", delay: DAY });
    assert.equal(await shop.write("a", "now", { id: "1" }), "1");
    assert.deepEqual([await shop.cancel("a", "unknown"), await shop.cancel("a", "1")], [false, true]);
    assert.deepEqual(await world.column(MARKS), ["waits for redis://a:6379"]);
  });

  test("a handled event is remembered for 30 days, and a timer can be canceled after that", async () => {
    await using world = await start(create);
    const shop = await world.process("a");
    await shop.write("a", "timer", { id: "timer", delay: 90 * DAY });
    const results = [await world.first(shop.mesh, "paid")];
    for (const days of [29, 2]) {
      world.clock.block(days * DAY);
      // The relay has begun a new round by the time it publishes the second event.
      for (const word of [`${days} a`, `${days} b`]) {
        await shop.write("a", word);
        await world.until(() => shop.heard.includes(word));
      }
      // The clean-up runs beside the relay.
      const records = () => world.column("SELECT 1 FROM muon_handled");
      if (days === 2) await world.until(async () => (await records()).length === 0);
      results.push(await world.first(shop.mesh, "paid"));
    }
    assert.deepEqual(results, [true, false, true]);
    assert.equal(await shop.cancel("a", "timer"), true);
  });

  test("a refused event keeps its reason, and another try goes to the broker that it was reassigned to", async () => {
    await using world = await start(create);
    await world.leave("a", ["large"], { key: "ada" });
    let refusal: Error | undefined = new RefusedMessage("too large");
    const blog = await world.process("b", () => refusal);
    await blog.reassign("redis://a:6379", "redis://b:6379");
    await world.until(async () => (await blog.state()).refused === 1);
    assert.deepEqual(await world.column(MARKS), ["too large"]);
    refusal = undefined;
    await world.retryAll!();
    await world.until(() => blog.heard.length === 1);
    assert.equal(blog.messages[0]!.key, "ada");
  });

  test("an event passes those of many failing topics", async () => {
    await using world = await start(create);
    const shop = await world.process("a", (topic) => topic === "open" ? undefined : down());
    // The last topic alone fills a batch.
    for (const topic of numbers(8)) await shop.write(topic, topic);
    const columns = "id, topic, header, body, refused";
    const copies = numbers(100).map((n) => `SELECT ${n}`).join(" UNION ");
    await world.query(
      `INSERT INTO muon_outbox (${columns}) SELECT ${columns} FROM muon_outbox, (${copies}) AS copies WHERE topic = '7'`,
    );
    await shop.write("open", "open");
    await world.until(() => shop.heard.length === 1);
    assert.deepEqual(shop.heard, ["open"]);
  });

  test("a long backlog is counted and reassigned whole, apart from a broker with a similar name", async () => {
    await using world = await start(create);
    const shop = await world.process("a");
    const row = (broker: string) => `('id', 'a', '{}', '', 'waits for ${broker}')`;
    const rows = [...numbers(MANY).map(() => row("old")), row("older")];
    await world.query(`INSERT INTO muon_outbox (id, topic, header, body, refused) VALUES ${rows}`);
    assert.equal(await shop.reassign("old", "new"), MANY);
    const { lanes } = await shop.state();
    assert.deepEqual(lanes.map(({ broker, waiting }) => [broker, waiting]), [["new", MANY], ["older", 1]]);
  });

  test("while a process publishes, others leave its lane alone and publish their own", async () => {
    await using world = await start(create);
    const response = Promise.withResolvers<void>();
    using _responds = { [Symbol.dispose]: () => response.resolve() };
    await world.leave("a", ["taken"]);
    const clock = new SteppedClock(world.clock.wall());
    const shop = await world.process("a", () => response.promise, { clock });
    await world.until(() => shop.tried.length === 1, 1, clock);
    // A server ends a lease by its own clock, so virtual time keeps up, and the lease is renewed.
    const renewing = setInterval(() => clock.advance(500), 500);
    using _renews = { [Symbol.dispose]: () => clearInterval(renewing) };
    const [rival, blog] = [await world.process("a"), await world.process("b")];
    await blog.write("a", "own");
    await Promise.all([rival.stop(), blog.stop()]);
    assert.deepEqual([rival.heard, blog.heard], [[], ["own"]]);
  });

  test("a process that stops releases its lease", async () => {
    await using world = await start(create);
    await world.leave("a", ["left"]);
    const next = await world.process("a");
    await next.stop();
    assert.deepEqual([next.heard, await world.column(MARKS)], [["left"], []]);
  });

  test("tables of a later format are neither written nor published", async () => {
    await using world = await start(create);
    await world.leave("a", ["left"]);
    for (const statement of world.markFormat(2)) await world.query(statement);
    const shop = await world.process("a", undefined, { open: (mesh) => mesh.use(world.events) });
    const newer = /the table muon_outbox: written by a later version/;
    await assert.rejects(shop.write("a", "x"), newer);
    await assert.rejects(shop.cancel("a", "1"), newer);
    await assert.rejects(world.first(shop.mesh, "1"), newer);
    await assert.rejects(shop.reassign("old", "new"), newer);
    assert.match((await shop.state()).problem!, newer);
    await world.until(() => world.logged(newer));
    assert.deepEqual(shop.heard, []);
    for (const statement of world.markFormat(1)) await world.query(statement);
    await world.until(() => shop.heard.length === 1);
  });
}
