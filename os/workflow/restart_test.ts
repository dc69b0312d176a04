import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { MuonError } from "../../mod.ts";
import { replay } from "../../testing.ts";
import { debugAsOwner } from "../../tests/support/owner_debug.ts";
import { away, DAY, MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { joinResponseMessages } from "./inspect/messages.ts";
import { journalIndexOfKey, WorkflowKeys } from "./store/keys.ts";

const signals = { add: z.number() };

/** Adds up its signals, restarts after each `every`, and ends at a 0. */
const counter = (every, work = () => {}) => async (total, flow) => {
  for (let n = 0; n < every; n++) {
    const { data } = await flow.wait(`wait ${n}`, "add");
    if (data === 0) return total;
    await flow.step(`book ${n}`, work);
    total += data;
  }
  return flow.restart(total);
};

describe("a run that restarts", () => {
  test("gets each signal once and in order, whichever commit a signal meets", async () => {
    await using world = new WorkflowWorld();
    const got = [];
    const method = async (_, flow) => {
      const { data } = await flow.wait("wait", "add");
      await flow.step("book", () => void got.push(data));
      return flow.restart();
    };
    const [node, other] = [
      await world.node(method, { signals }),
      await world.node(method, { signals, concurrency: 1 }),
    ];
    await node.run().start();
    let sent = 0;
    let commits = 0;
    node.around = async (perform, { name }) => {
      if (name === "commit" && sent < 60 && ++commits % 3 !== 0) await other.run().send("add", ++sent);
      return await perform();
    };
    await node.run().resume();
    for (let round = 0; round < 60 && sent < 60; round++) {
      await world.until(other.run().send("add", ++sent));
      await world.clock.advance(1_000);
    }
    await world.clock.advance(MINUTE);
    assert.deepEqual(got, Array.from({ length: sent }, (_, n) => n + 1));
    assert.deepEqual([(await node.run().status()).restarts, commits > 60], [sent, true]);
  });

  test("keeps its id and its start, has new keys, and its result is that of the last round", async () => {
    await using world = new WorkflowWorld();
    const keys = new Set();
    const { run } = await world.node(counter(1, (_, { key }) => void keys.add(key)), { signals });
    await run().start(0);
    const { started } = await run().status();
    for (const data of [1, 2, 3]) await run().send("add", data);
    await world.clock.advance(0);
    await run().start(0);
    await assert.rejects(run().start(6), { status: "already_exists" });
    await run().send("add", 0);
    assert.deepEqual([await world.until(run().result()), keys.size], [6, 3]);
    assert.deepEqual((await run().status()).started, started);
  });

  test("does not grow, and still recognizes a repeated signal for the retention", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(counter(100), { signals, retention: DAY });
    await run().start(0);
    for (let n = 0; n < 201; n++) await run().send("add", 1, { idempotencyKey: `${n}` });
    await world.clock.advance(DAY - MINUTE);
    for (const n of [0, 99, 100, 200]) await run().send("add", 1, { idempotencyKey: `${n}` });
    await assert.rejects(run().send("add", 2, { idempotencyKey: "0" }), /other data/);
    await world.clock.advance(2 * MINUTE);
    assert.deepEqual([world.keys("in"), world.journalEntries().map(({ kind }) => kind)], [[], [
      "start",
      "ok",
      "ok",
      "open",
    ]]);
    await run().send("add", 0);
    assert.equal(await world.until(run().result()), 201);
    await world.clock.advance(2 * DAY);
    assert.deepEqual(world.keys(), []);
  });

  test("deletes at its next restart what a dead node has left", async () => {
    await using world = new WorkflowWorld();
    const node = await world.node(counter(1), { signals });
    node.around = (perform, { name, range }) =>
      name === "list" && range.before?.includes("/log/") ? away() : perform();
    await node.run().start(0);
    await node.run().send("add", 1);
    await world.clock.advance(MINUTE);
    assert.equal(world.journalEntries().filter(({ kind }) => kind === "start").length, 2);
    node.around = (perform) => perform();
    await node.run().send("add", 1);
    await world.clock.advance(MINUTE);
    assert.deepEqual(world.journalEntries().map(({ kind }) => kind), ["start", "open"]);
    await world.clock.advance(31 * DAY);
    assert.deepEqual(world.keys("in"), []);
  });

  test("is not continued from the memory of a node that has missed the restart", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const first = await world.node(counter(40), { signals });
    await first.run().start(0);
    for (let n = 0; n < 39; n++) await first.run().send("add", 1);
    await world.clock.advance(0);
    first.cut();
    const second = await world.node(counter(40), { signals });
    second.around = (perform, { range }) => range?.before?.includes("/log/") ? away() : perform();
    await second.run().send("add", 1);
    await world.clock.advance(5_000);
    await second.stop();
    first.around = (perform) => perform();
    await first.run().send("add", 0);
    assert.equal(await world.until(first.run().result()), 40);
    assert.deepEqual([(await first.run().status()).restarts, world.logged(/run blocked/)], [1, []]);
  });

  test("takes the version of its node, and older code leaves it alone", async () => {
    await using world = new WorkflowWorld();
    const versions = [];
    const method = async (_, flow) => {
      await flow.step("note", () => void versions.push(flow.version));
      await flow.sleep("a day", DAY);
      return flow.restart();
    };
    const old = await world.node(method);
    await old.run().start();
    await old.stop();
    const fresh = await world.node(method, { version: 2 });
    await world.clock.advance(DAY);
    await fresh.stop();
    const { run } = await world.node(method);
    assert.deepEqual([(await world.status(run(), 3 * DAY)).version, versions], [2, [1, 2]]);
  });

  test("keeps its place under a limit, and undoes only the steps since the restart", async () => {
    await using world = new WorkflowWorld();
    const undone = [];
    const { run } = await world.node(async (round, flow) => {
      await flow.step("book", () => {}, { undo: () => undone.push(round) });
      await flow.sleep("pause", MINUTE);
      return flow.restart(round + 1);
    }, { limit: { runs: 1 } });
    for (const id of ["1", "2"]) await run(id).start(0);
    assert.deepEqual((await world.status(run("2"), 3.5 * MINUTE)).open, []);
    await run("1").cancel();
    assert.deepEqual([await world.state(run("1")), undone, (await run("2").status()).open.length], [
      "canceled",
      [3],
      1,
    ]);
  });

  test("all the time takes turns with other runs", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(async (_, flow) => {
      await flow.step("work", () => world.sleep(10));
      return flow.id === "endless" ? flow.restart() : "done";
    }, { concurrency: 1 });
    for (const id of ["endless", "other"]) await run(id).start();
    assert.equal(await world.state(run("other"), 100), "done");
  });

  test("is exported, shown, replayed and retried from its last restart", async () => {
    await using world = new WorkflowWorld();
    let isBroken = false;
    const book = () => void (isBroken && assert.fail(new MuonError("not_found", "a typo")));
    const { run, Shop } = await world.node(counter(2, book), { signals });
    await run().start(0);
    for (const data of [1, 2, 3]) await run().send("add", data);
    await world.clock.advance(0);
    const ask = async (action) =>
      await joinResponseMessages(
        await debugAsOwner(world, "Debug.Workflows", { workflow: "order", action, id: "1" }),
      );
    assert.deepEqual(await replay(Shop, await ask("export")), ["wait 1"]);
    assert.deepEqual((await ask("show")).tasks.map(({ name }) => name), ["wait 0", "book 0", "wait 1"]);
    isBroken = true;
    await run().send("add", 4);
    assert.equal(await world.state(run()), "failed");
    isBroken = false;
    await run().retry();
    await run().send("add", 0);
    assert.equal(await world.until(run().result()), 10);
  });
});

describe("flow.restart", () => {
  test("passes its input on as it is, so a schema transforms only the first", async () => {
    await using world = new WorkflowWorld();
    const input = z.number().transform((euros) => 100 * euros);
    const { run } = await world.node((cents, flow) => cents === 100 ? flow.restart(cents + 1) : cents, {
      input,
    });
    await run().start(1);
    assert.equal(await world.until(run().result()), 101);
  });

  for (
    const [mistake, method, reason] of [
      ["an input that is too large", (_, flow) => flow.restart("x".repeat(300_000)), /cannot be recorded/],
      ["a missing return", (_, flow) => void flow.restart(1), /write return flow.restart/],
    ]
  ) {
    test(`with ${mistake} blocks the run`, async () => {
      await using world = new WorkflowWorld();
      const { run } = await world.node(method, { input: z.number() });
      await run().start(1);
      const status = await world.status(run());
      assert.deepEqual([status.state, status.restarts], ["blocked", undefined]);
      assert.match(status.reason, reason);
    });
  }
});

test("the entries of a journal stay in order beyond a million", () => {
  const indexes = [0, 999_999, 1_000_000, 9_999_999, 10_000_000];
  const keys = indexes.map((index) => new WorkflowKeys("shop", "order").log("1", index));
  assert.deepEqual(keys.toSorted().map(journalIndexOfKey), indexes);
});

test("a run that ends with unread signals is logged", async () => {
  await using world = new WorkflowWorld();
  const { run } = await world.node((_, flow) => flow.sleep("pause", MINUTE), { signals });
  for (const id of ["1", "2"]) await run(id).start();
  await run("2").send("add", 1);
  await world.clock.advance(MINUTE);
  assert.deepEqual(world.logged(/unread signals/).map((line) => JSON.parse(line).run), ["2"]);
});
