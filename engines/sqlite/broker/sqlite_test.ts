import { STEP_LIMITS } from "./schema.ts";
import { QueueOperator } from "../../../runtime/events/queue_operator.ts";
import assert from "node:assert/strict";
import { cpSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { system as machine } from "../../../mod.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { testBuiltInBroker } from "../../../tests/support/broker_pins.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import type { SqlDatabase } from "../../../runtime/base/system/database.ts";
import type { Delivery, ReadFrom } from "../../../runtime/broker/broker.ts";
import { directory, fileClock, open, sqliteHarness } from "../../../tests/support/sqlite_brokers.ts";
import { createSqliteBroker } from "./sqlite.ts";
import { NEEDS_POSIX } from "../../../tests/support/systems.ts";

const { platform } = await machine();
const DAY = 86_400_000;

testBuiltInBroker({ name: "sqlite", bounded: false, create: sqliteHarness });

describe("sqlite broker", () => {
  test("one purge removes more retries than fit into a step", async () => {
    using at = directory();
    const clock = fileClock();
    await using broker = open(at.path, clock);
    const queue = new QueueOperator(broker, { topic: "t", name: "mail" });
    const count = STEP_LIMITS.rows + 1;
    let deliveryCount = 0;
    await broker.subscribe("t", () => (deliveryCount++, { retry: DAY }), { queue: "mail" });
    await Promise.all(Array.from({ length: count }, (_, n) => broker.publish("t", messageOf(`${n}`))));
    await turn(clock, () => deliveryCount === count);
    await clock.advance(100);
    assert.equal(await queue.purge(), count);
    assert.deepEqual(await queue.waiting(), { events: [] });
  });

  test("dead letters outlive their process, and can be delivered again from another one", async () => {
    using at = directory();
    const clock = fileClock();
    let broken = true;
    const got: string[] = [];
    const handle = ({ message }: Delivery) => {
      if (broken) return { deadLetter: "the mail server is gone" };
      got.push(message.id);
    };
    const first = open(at.path, clock);
    await first.subscribe("t", handle, { queue: "mail" });
    await first.publish("t", messageOf("1"));
    await turn(clock, () => first.deadLetters.size === 1);
    await first[Symbol.asyncDispose]();

    broken = false;
    await using mailer = open(at.path, clock);
    await mailer.subscribe("t", handle, { queue: "mail" });
    await using operator = open(at.path, clock);
    const [letter] = await Array.fromAsync(operator.deadLetters);
    assert.deepEqual([letter!.topic, letter!.queue, letter!.attempts, letter!.reason, letter!.message.id], [
      "t",
      "mail",
      1,
      "the mail server is gone",
      "1",
    ]);
    await operator.deadLetters.redrive(letter!);
    await turn(clock, () => got.length === 1);
    assert.equal(operator.deadLetters.size, 0);
  });

  test("an event whose handler kills the process again and again becomes a dead letter", async () => {
    using at = directory();
    const clock = fileClock();
    const retry = { attempts: 2 };
    for (let i = 0; i < 2; i++) {
      const broker = open(at.path, clock);
      let began = false;
      await broker.subscribe("t", () => {
        began = true;
        return new Promise<void>(() => {});
      }, { queue: "q", retry });
      if (i === 0) await broker.publish("t", messageOf("1"));
      await turn(clock, () => began);
      await broker[Symbol.asyncDispose]();
    }
    await using broker = open(at.path, clock);
    await broker.subscribe("t", () => assert.fail("it was handled a third time"), { queue: "q", retry });
    await turn(clock, () => broker.deadLetters.size === 1);
    const [letter] = await Array.fromAsync(broker.deadLetters);
    assert.match(letter!.reason, /the process ended before/);
  });

  test("events that were deleted after their time are an error that names the oldest", async () => {
    using at = directory();
    const clock = fileClock();
    await using broker = open(at.path, clock, { retention: 60_000 });
    const slow = await broker.subscribe("waits", () => new Promise<void>(() => {}), { queue: "q" });
    await broker.publish("waits", messageOf("0"));
    for (const id of ["1", "2"]) await broker.publish("t", messageOf(id));
    const [first] = await Array.fromAsync(broker.read!("t", {}));
    const before = clock.wall();
    await clock.advance(700_000);
    await broker.publish("t", messageOf("3"));
    const ids = async (topic: string, from: ReadFrom) =>
      (await Array.fromAsync(broker.read!(topic, { from }))).map(({ message }) => message.id);
    assert.deepEqual(await ids("t", "first"), ["3"]);
    assert.deepEqual(await ids("waits", "first"), ["0"], "a queue has not handled it");
    for (const from of [{ after: first!.position }, { time: before }]) {
      await assert.rejects(ids("t", from), {
        status: "out_of_range",
        detail:
          /were deleted: they are kept for 60 s \(--broker_retention\)\. The oldest is at position 4; begin with/,
      });
    }
    await slow[Symbol.asyncDispose]();
  });

  test("an idle queue and a dead letter stay for weeks, and the old letter needs force", async () => {
    using at = directory();
    const clock = fileClock();
    {
      await using subscriber = open(at.path, clock);
      await subscriber.subscribe("t", () => ({ deadLetter: "a bug" }), { queue: "invoices" });
      await subscriber.publish("t", messageOf("1"));
      while (subscriber.deadLetters.size === 0) await clock.advance(10);
    }
    clock.jump(35 * DAY);
    await using publisher = open(at.path, clock);
    await publisher.publish("t", messageOf("2"));
    await clock.advance(75 * 60_000);
    const [letter] = await Array.fromAsync(publisher.deadLetters);
    await assert.rejects(publisher.deadLetters.redrive(letter), /35 days ago.*force/);
    await publisher.deadLetters.redrive(letter, { force: true });
    assert.deepEqual((await publisher.queues()).map(({ waiting }) => waiting), [2]);
  });

  test("the first queue of a topic begins ten minutes back, or with what retention has left", async () => {
    for (const [retention, expected] of [[undefined, ["9", "0"]], [120_000, ["0"]]]) {
      using at = directory();
      const clock = fileClock();
      await using broker = open(at.path, clock, { retention });
      for (const [id, minutes] of [["11", 2], ["9", 9], ["0", 0]]) {
        await broker.publish("t", messageOf(id));
        await clock.advance(minutes * 60_000);
      }
      const ids = [];
      await broker.subscribe("t", ({ message }) => void ids.push(message.id), { queue: "mailer" });
      while (!ids.includes("0")) await clock.advance(10);
      assert.deepEqual(ids, expected);
    }
  });

  test("a queue begins with the first for ten minutes, and later with new events, also if that is deleted", async () => {
    using at = directory();
    const clock = fileClock();
    await using broker = open(at.path, clock);
    const idsFor = async (queue) => {
      const ids = [];
      const subscription = await broker.subscribe("t", ({ message }) => void ids.push(message.id), { queue });
      await broker.publish("t", messageOf(queue));
      while (!ids.includes(queue)) await clock.advance(10);
      await subscription.drain();
      return ids.join(" ");
    };
    for (const [id, minutes] of [["old", 2], ["recent", 9]]) {
      await broker.publish("t", messageOf(id));
      await clock.advance(minutes * 60_000);
    }
    assert.equal(await idsFor("a"), "recent a");
    await clock.advance(9 * 60_000);
    assert.equal(await idsFor("b"), "recent a b");
    await clock.advance(2 * 60_000);
    assert.equal(await idsFor("c"), "c");
    for (const queue of ["a", "b", "c"]) assert.equal(await broker.deleteQueue("t", queue), true);
    assert.equal(await idsFor("d"), "d");
  });

  test("retention belongs to the topic: its publishers set it, and others can only lengthen it", async () => {
    using at = directory();
    const clock = fileClock();
    const lines = [];
    const log = lineLogger((line) => lines.push(line), { time: false });
    await using ledger = open(at.path, clock, { retention: 365 * DAY });
    await using script = open(at.path, clock);
    await using blog = open(at.path, clock, { retention: 1_000, log });
    for (
      const [broker, topic] of [[ledger, "ledger"], [script, "ledger"], [script, "usual"], [blog, "blog"]]
    ) {
      await broker.publish(topic, messageOf("1"));
    }
    for (const topic of ["ledger", "usual"]) await (await blog.subscribe(topic, () => {})).drain();
    const left = async (days) => {
      clock.jump(days * DAY);
      await clock.advance(700_000);
      const topics = ["ledger", "usual", "blog"];
      return await Promise.all(
        topics.map(async (topic) => (await Array.fromAsync(script.read(topic, {}))).length),
      );
    };
    assert.deepEqual(await left(1), [2, 1, 0]);
    assert.deepEqual([await left(7), lines], [[2, 0, 0], []]);
    await blog.publish("ledger", messageOf("2"));
    assert.match(lines[0], /^warn .*shortens the retention.* topic=ledger from="365 days" to="1 s"/);
  });

  test("a deduplication id is kept for 20 minutes, also over a restart", async () => {
    using at = directory();
    const clock = fileClock();
    const counts = [];
    for (const minutes of [0, 19, 12]) {
      await using broker = open(at.path, clock);
      await broker.publish("other", messageOf("1"));
      await clock.advance(minutes * 60_000);
      await broker.publish("t", messageOf("1"), { deduplicationId: "1" });
      counts.push((await Array.fromAsync(broker.read("t", {}))).length);
    }
    assert.deepEqual(counts, [1, 1, 2]);
  });

  test("an event for later is kept for months, whatever the retention, and through restarts", async () => {
    using at = directory();
    const clock = fileClock();
    {
      await using first = open(at.path, clock, { retention: 1_000 });
      await first.publish("t", messageOf("1"), { at: clock.wall() + 200 * DAY });
    }
    clock.jump(199 * DAY);
    await using broker = open(at.path, clock, { retention: 1_000 });
    const got = [];
    await broker.subscribe("t", ({ message }) => void got.push(message.id), { queue: "q" });
    await clock.advance(100_000);
    assert.deepEqual(got, []);
    clock.jump(DAY);
    await turn(clock, () => got.length === 1);
  });

  for (const vacuum of ["INCREMENTAL", "NONE"]) {
    test(`a file with auto_vacuum=${vacuum} shrinks when its events are deleted`, async () => {
      using at = directory();
      const clock = fileClock();
      const path = join(at.path, "events.db");
      if (vacuum === "NONE") {
        const database = await platform.openDatabase(path);
        database.exec("PRAGMA journal_mode=WAL");
        database.close();
      }
      await using broker = open(at.path, clock, { retention: 1_000 });
      const large = { ...messageOf("1"), body: new Uint8Array(10_000) };
      await Promise.all(Array.from({ length: 2_000 }, () => broker.publish("t", large)));
      const bytes = () => statSync(path).size + statSync(`${path}-wal`).size;
      assert.ok(bytes() > 20_000_000);
      await clock.advance(700_000);
      assert.ok(bytes() < 1_000_000, `${bytes()} bytes are left`);
    });
  }

  test("an event whose header another program has damaged holds up no other", async () => {
    using at = directory();
    const clock = fileClock();
    await using broker = open(at.path, clock);
    for (const id of ["1", "2"]) await broker.publish("t", messageOf(id));
    const database = await platform.openDatabase(join(at.path, "events.db"));
    database.exec("UPDATE event SET header='{' WHERE id='1'");
    database.close();
    const got = [];
    await broker.subscribe("t", ({ message }) => void got.push(message.header["Content-Type"]), {
      from: "first",
    });
    await turn(clock, () => got.length === 2);
    assert.deepEqual(got, ["application/x-unreadable-header", "application/json"]);
  });

  test("a damaged file is an error that says what to do, and is left as it is", async () => {
    using at = directory();
    const path = join(at.path, "events.db");
    const text = "this is no database, and quite long ".repeat(100);
    writeFileSync(path, text);
    await using broker = open(at.path, fileClock());
    await assert.rejects(broker.publish("t", messageOf("1")), {
      status: "data_loss",
      detail: /events\.db": it is damaged\. Stop the services, then save what can be read/,
    });
    assert.equal(readFileSync(path, "utf8"), text);
  });

  test("a file that another program has locked is an error after 5 s, and works again later", async () => {
    using at = directory();
    const clock = fileClock();
    await using broker = open(at.path, clock);
    await broker.publish("t", messageOf("1"));
    const other = await platform.openDatabase!(join(at.path, "events.db"));
    other.exec("BEGIN IMMEDIATE");
    const refused = assert.rejects(broker.publish("t", messageOf("2")), {
      status: "unavailable",
      notProcessed: true,
      detail: /another program has locked it for 5 s/,
    });
    let over = false;
    void refused.finally(() => over = true);
    await turn(clock, () => over);
    await refused;
    other.exec("COMMIT");
    other.close();
    // A sweep that has met the lock may still wait for its next try, and the event waits behind it.
    let isStored = false;
    const stored = broker.publish("t", messageOf("3")).finally(() => isStored = true);
    await turn(clock, () => isStored);
    await stored;
    const kept = await Array.fromAsync(broker.read!("t", {}));
    assert.deepEqual(kept.map(({ message }) => message.id), ["1", "3"]);
  });

  test("a full disk is an error, and what was published before is kept", async () => {
    using at = directory();
    const path = join(at.path, "events.db");
    const clock = fileClock();
    const small = { ...platform, openDatabase: (file: string) => openSmall(file) } as typeof platform;
    await using broker = createSqliteBroker({ system: { clock, platform: small, random: seeded(1) }, path });
    const large = { ...messageOf("large"), body: new Uint8Array(1_000_000) };
    await broker.publish("t", messageOf("1"));
    await assert.rejects(broker.publish("t", large), {
      status: "resource_exhausted",
      detail: /the disk is full\. What was written before is kept/,
    });
    await broker.publish("t", messageOf("2"));
    const kept = await Array.fromAsync(broker.read!("t", {}));
    assert.deepEqual(kept.map(({ message }) => message.id), ["1", "2"]);
  });

  test("a full file gives up the events that all queues have passed, and no others", async () => {
    using at = directory();
    const path = join(at.path, "events.db");
    const clock = fileClock();
    const lines = [];
    const log = lineLogger((line) => lines.push(line), { time: false });
    const small = { ...platform, openDatabase: (file: string) => openSmall(file) } as typeof platform;
    const system = { clock, platform: small, random: seeded(1) };
    await using broker = createSqliteBroker({ system, path, log });
    await using retaining = createSqliteBroker({
      system: { ...system, random: seeded(2) },
      path,
      retention: 86_400_000,
    });
    const verdicts = { dead: { deadLetter: "bad" }, retry: { retry: 3_600_000 } };
    let count = 0;
    for (const topic of ["junk", "retained", "behind", "unnamed"]) {
      const queue = topic === "unnamed" ? undefined : "q";
      await broker.subscribe(topic, ({ message }) => (count++, verdicts[message.id]), { queue });
    }
    await (await broker.subscribe("behind", () => {}, { queue: "stopped" })).drain();
    await retaining.publish("retained", messageOf("1"));
    for (const topic of ["behind", "unnamed", "unheard"]) await broker.publish(topic, messageOf("1"));
    for (const id of ["dead", "retry"]) await broker.publish("junk", messageOf(id));
    await turn(clock, () => count === 5 && broker.deadLetters.size === 1);
    const large = { ...messageOf("large"), body: new Uint8Array(100_000) };
    const isPublished = () => broker.publish("junk", large).then(() => true, () => false);
    await broker.publish("junk", large);
    await broker.publish("junk", large);
    await turn(clock, () => count === 7);
    await (await broker.controlQueue("junk", "q")).setPaused(true);
    await broker.publish("junk", messageOf("waiting"));

    await assert.rejects(broker.publish("junk", { ...large, body: new Uint8Array(200_000) }), /disk is full/);
    await turn(clock, () => lines.some((line) => /deleted early/.test(line)));
    assert.match(lines.filter((line) => /deleted early/.test(line)).join("|"), /^[^|]*junk[^|]*\b2\b[^|]*$/);
    const database = await platform.openDatabase(path);
    const left = database.prepare("SELECT topic || ' ' || id AS name FROM event").all().map(({ name }) =>
      name
    );
    database.close();
    assert.deepEqual(left.toSorted(), [
      "behind 1",
      "junk dead",
      "junk retry",
      "junk waiting",
      "retained 1",
      "unheard 1",
      "unnamed 1",
    ]);
    assert.deepEqual([await isPublished(), await isPublished()], [true, true]);
  });

  test("an events file that is deleted while in use is reported, and a new one is used at once", {
    skip: NEEDS_POSIX,
  }, async () => {
    using at = directory();
    const clock = fileClock();
    const lines: string[] = [];
    const log = lineLogger((line) => lines.push(line), { time: false });
    await using here = open(at.path, clock, { log });
    await using there = open(at.path, clock);
    const got: string[] = [];
    await there.subscribe("t", ({ message }) => void got.push(message.id), { queue: "q" });
    await here.publish("t", messageOf("1"));
    await turn(clock, () => got.length === 1);
    const read = here.read!("t", { follow: true })[Symbol.asyncIterator]();
    assert.equal((await read.next()).value!.message.id, "1");
    for (const name of readdirSync(at.path)) rmSync(join(at.path, name));
    await here.publish("t", messageOf("2"));
    await turn(clock, () => got.length === 2);
    assert.deepEqual(got, ["1", "2"]);
    assert.deepEqual((await Array.fromAsync(there.read!("t", {}))).map(({ message }) => message.id), ["2"]);
    await assert.rejects(read.next(), { status: "unavailable", detail: /was deleted or replaced while/ });
    assert.equal(lines.length, 1);
    assert.match(lines[0]!, /^error the events file was deleted or replaced .* path=.*events\.db/);
  });

  test(
    "an events file that is replaced by a backup is used from then on",
    { skip: NEEDS_POSIX },
    async () => {
      using at = directory();
      const clock = fileClock();
      const file = join(at.path, "events.db");
      {
        await using before = open(at.path, clock);
        await (await before.subscribe("t", () => {}, { queue: "q" }))[Symbol.asyncDispose]();
        await before.publish("t", messageOf("1"));
      }
      cpSync(file, join(at.path, "backup"));
      await using broker = open(at.path, clock);
      await broker.publish("t", messageOf("2"));
      for (const name of ["events.db-wal", "events.db-shm"]) rmSync(join(at.path, name));
      renameSync(join(at.path, "backup"), file);
      const got: string[] = [];
      await broker.subscribe("t", ({ message }) => void got.push(message.id), { queue: "q" });
      await broker.publish("t", messageOf("3"));
      await turn(clock, () => got.length === 2);
      assert.deepEqual(got, ["1", "3"]);
    },
  );

  test("nothing is opened before the first publication", async () => {
    using at = directory();
    await using broker = open(at.path, fileClock());
    assert.deepEqual(readdirSync(at.path), []);
    await broker.publish("t", messageOf("1"));
    assert.ok(readdirSync(at.path).includes("events.db"));
  });
});

/** A file that has room for 400 KiB, as SQLite says it of a full disk. */
async function openSmall(path: string): Promise<SqlDatabase> {
  const database = await platform.openDatabase!(path);
  database.exec("PRAGMA max_page_count=100");
  return database;
}

/** Turns the clock until it is so. */
async function turn(clock: VirtualClock, condition: () => boolean): Promise<void> {
  for (let i = 0; i < 2_000; i++) {
    if (condition()) return;
    await clock.advance(100);
  }
  assert.fail(`it was not so after 200 s: ${condition}`);
}
