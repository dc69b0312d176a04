import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { replay } from "../../testing.ts";
import { MINUTE, shopWith, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { exportJournal } from "./replay/exported.ts";

const signals = { go: z.void(), other: z.void() };

/** Returns a method that does the given things in order. A text is a step, which is noted in `done`. */
function script(done, ...parts) {
  return async (_, flow) => {
    for (const part of parts) {
      const undo = () => done.push(`undo ${part}`);
      await (typeof part === "string" ? flow.step(part, () => done.push(part), { undo }) : part(flow));
    }
  };
}

const sleep = (flow) => flow.sleep("pause", 1_000);
const wait = (flow) => flow.wait("w", "go");

describe("new code", () => {
  test("runs the steps that it has after a run's position, and asks the version for other changes", async () => {
    await using world = new WorkflowWorld();
    const done = [];
    const old = await world.node(script(done, "a", sleep));
    await old.run("old").start();
    await world.clock.advance(0);
    await old.stop();
    const check = (flow) => flow.version >= 2 && flow.step("check", () => done.push(`check ${flow.id}`));
    const { run } = await world.node(script(done, check, "a", sleep, "b"), { version: 2 });
    assert.equal((await world.status(run("old"), 1_000)).version, 1);
    await run("new").start();
    assert.equal((await world.status(run("new"), 1_000)).version, 2);
    assert.deepEqual(done, ["a", "b", "check new", "a", "b"]);
  });

  test("keeps its runs to itself: an old node takes their signals, and works on its own runs behind them", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const done = [];
    const newer = await world.node(script(done, wait, "new"), { signals, version: 2 });
    const ids = [..."abcdefghijkl"];
    for (const id of ids) await newer.run(id).start();
    await world.clock.advance(0);
    await newer.stop();
    const old = await world.node(script(done, sleep, "old"), { signals, concurrency: 1 });
    for (const id of ids) await old.run(id).send("go");
    await old.run().start();
    assert.deepEqual([await world.state(old.run("a"), 1_000), done], ["waiting", ["old"]]);
    await world.node(script(done, wait, "new"), { signals, version: 2 });
    assert.deepEqual(done.slice(1), ids.map(() => "new"));
  });

  for (
    const [what, parts, reason] of [
      ["renames a step", ["b", wait, sleep], /has the step "a", but the code asks for the step "b"/],
      [
        "inserts a step",
        ["a", wait, "b", sleep],
        /has the sleep "pause", but the code asks for the step "b"/,
      ],
      ["ends earlier", ["a"], /has the wait "w", but the code has ended before it/],
      [
        "changes a type",
        ["a", wait, "pause"],
        /has the sleep "pause", but the code asks for the step "pause"/,
      ],
      [
        "waits for another signal",
        ["a", (flow) => flow.wait("w", "other"), sleep],
        /wait "w" with the signal "go"/,
      ],
      [
        "throws on the way",
        ["a", () => null.x],
        /wait "w", but the code does not get there. The method has thrown/,
      ],
    ]
  ) {
    test(`that ${what} blocks a run without an effect, as replay foretells, and a rollback heals it`, async () => {
      await using world = new WorkflowWorld();
      const done = [];
      const good = script(done, "a", wait, sleep, "z");
      const old = await world.node(good, { signals });
      await old.run().start();
      await world.clock.advance(0);
      await old.run().send("go");
      await world.clock.advance(0);
      await old.stop();
      const exported = exportJournal(
        { service: "shop", workflow: "order", id: "1", version: 1 },
        world.journalEntries(),
      );
      const journal = JSON.parse(JSON.stringify(exported));
      assert.deepEqual(await replay(old.Shop, journal), ["pause"]);

      const bad = await world.node(script(done, ...parts), { signals });
      await assert.rejects(replay(bad.Shop, journal), { status: "failed_precondition", detail: reason });
      const status = await world.status(bad.run(), 1_000);
      assert.match(status.reason, reason);
      assert.deepEqual([status.state, done, world.logged(/run blocked/).length], ["blocked", ["a"], 1]);
      await bad.stop();

      const { run } = await world.node(good, { signals });
      assert.deepEqual([await world.state(run(), MINUTE), done, world.keys("blocked")], [
        "done",
        ["a", "z"],
        [],
      ]);
    });
  }

  test("that does not fit cannot undo a canceled run, which waits for code that can", async () => {
    await using world = new WorkflowWorld();
    const done = [];
    const old = await world.node(script(done, "a", sleep));
    await old.run().start();
    await world.clock.advance(0);
    await old.stop();
    const bad = await world.node(script(done, "b", sleep));
    await bad.run().cancel();
    assert.equal(await world.state(bad.run()), "blocked");
    await bad.stop();
    const { run } = await world.node(script(done, "a", sleep));
    await run().resume();
    assert.deepEqual([await world.state(run()), done], ["canceled", ["a", "undo a"]]);
  });

  test("is refused by replay if it is older, lacks the workflow, has a bug, or gets no journal", async () => {
    const run = { service: "shop", workflow: "order", id: "1", version: 1 };
    const journal = exportJournal(run, [{
      kind: "start",
      time: 1,
      value: new Uint8Array(),
      metadata: [],
      account: "a",
    }]);
    assert.deepEqual(journal.facts, [{ kind: "start", time: 1, value: "" }]);
    const Shop = shopWith((_, flow) => void sleep(flow));
    assert.deepEqual(await replay(Shop, journal), []);
    assert.deepEqual(
      await replay(Shop, { ...journal, facts: [...journal.facts, { kind: "end", time: 2 }] }),
      [],
    );
    await assert.rejects(replay(Shop, { ...journal, version: 2 }), /version 2, and the code 1/);
    await assert.rejects(replay(Shop, { ...journal, format: 2 }), /format/);
    await assert.rejects(replay(Shop, { ...journal, workflow: "other" }), /has no workflow "other"/);
    await assert.rejects(replay(Shop, JSON.stringify(journal)), /parsed JSON/);
    await assert.rejects(replay(shopWith(() => null.x), journal), /no MuonError/);
  });
});

describe("a bug in the method", () => {
  const BUGS = [
    ["an error that is no MuonError", () => JSON.parse("{"), /no MuonError/],
    [
      "a name that is used twice",
      (flow) => flow.sleep("a", 1).catch(() => {}),
      /sleep "a": the run has used this name/,
    ],
    ["an empty name", (flow) => flow.step("", () => {}), /1 to 512 bytes/],
    ["work that is no function", (flow) => flow.step("b", Promise.resolve()), /work must be a function/],
    [
      "an undo that is no function",
      (flow) => flow.step("b", () => {}, { undo: 1 }),
      /undo must be a function/,
    ],
    ["a misspelled option", (flow) => flow.step("b", () => {}, { retries: 1 }), /Unknown option "retries"/],
    ["a timeout of 0", (flow) => flow.step("b", () => {}, { timeout: 0 }), /above 0/],
    ["a time that is none", (flow) => flow.sleep("b", "3 days"), /number of ms or a valid Date/],
    ["an invalid date", (flow) => flow.wait("b", "go", { timeout: new Date(NaN) }), /valid Date/],
    ["an unknown signal", (flow) => flow.wait("b", ["go", "gone"]), /signals \(go, other\)/],
    ["a wait for no signal", (flow) => flow.wait("b", []), /signals \(go, other\)/],
    [
      "a step that uses flow",
      (flow) => flow.step("b", () => flow.sleep("inner", 1)),
      /sleep "inner".*a step may not use flow/,
    ],
    ["awaiting a timer", (_, world) => world.sleep(10), /waits for something else/],
    [
      "awaiting a timer beside a wait",
      (flow, world) => (void wait(flow), world.sleep(10)),
      /step "z".*after other work/,
    ],
  ];
  for (const [what, bug, reason] of BUGS) {
    test(`blocks the run: ${what}`, async () => {
      await using world = new WorkflowWorld();
      const done = [];
      const { run } = await world.node(script(done, "a", (flow) => bug(flow, world), "z"), { signals });
      await run().start();
      const status = await world.status(run(), 100);
      assert.match(status.reason, reason);
      assert.deepEqual([status.state, done, world.logged(/run blocked/).length], ["blocked", ["a"], 1]);
    });
  }

  for (
    const [output, reason] of [[1, /output of order does not fit/], ["x".repeat(300_000), /more than 262144/]]
  ) {
    test(`blocks the run: an output with ${reason.source}`, async () => {
      await using world = new WorkflowWorld();
      const { run } = await world.node(() => output, { output: z.string() });
      await run().start();
      assert.equal(await world.state(run()), "blocked");
      assert.match((await run().status()).reason, reason);
    });
  }

  test("is tried again after a minute, doubling to an hour, and repeats no step that was running", async () => {
    await using world = new WorkflowWorld();
    const began = world.clock.now();
    const tries = [];
    const { run } = await world.node(async (_, flow) => {
      tries.push(Math.floor((world.clock.now() - began) / MINUTE));
      await Promise.all([
        flow.step("slow", () => world.sleep(10)),
        flow.step("quick", () => {}).then(() => null.x),
      ]);
    });
    await run().start();
    await world.clock.advance(190 * MINUTE);
    assert.deepEqual(tries, [0, 1, 3, 7, 15, 31, 63, 123, 183]);
    assert.deepEqual(world.journalEntries().map(({ name }) => name), [undefined, "quick", "slow"]);
  });
});
