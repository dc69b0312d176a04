import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { seeded } from "../../testing.ts";
import { away, DAY, MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { workflows } from "../mod.ts";
import { idOfKey, timeOfDueKey, WorkflowKeys } from "./store/keys.ts";

describe("a start", () => {
  test("does nothing the second time, and fails with another input", async () => {
    await using world = new WorkflowWorld();
    let defaults = 0;
    const input = z.object({
      a: z.number().transform((a) => a + 1),
      b: z.number(),
      c: z.number().default(() => ++defaults),
    });
    const output = z.unknown().transform((value) => [value]);
    const { run } = await world.node((got, flow) => flow.sleep("s", 10).then(() => got), { input, output });
    defaults = 0;
    await Promise.all([run().start({ a: 1, b: 2 }), run().start({ b: 2, a: 1 })]);
    await assert.rejects(run().start({ a: 1, b: 3 }), { status: "already_exists" });
    assert.deepEqual(await world.until(run().result()), [{ a: 2, b: 2, c: 1 }]);
    await run().start({ a: 1, b: 2 });
    assert.deepEqual([await world.state(run()), world.journalEntries().length], ["done", 4]);
  });

  test("refuses a wrong id or input, and stores nothing", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(() => {}, { input: z.string() });
    for (const id of ["", "é".repeat(65), "a\n", 5, null]) {
      await assert.rejects(run(id).start("x"), { status: "invalid_argument", detail: /1 to 128 bytes/ });
    }
    await assert.rejects(run().start(1), {
      status: "invalid_argument",
      detail: /input of order does not fit/,
    });
    await assert.rejects(run().start("x".repeat(262_140)), {
      status: "invalid_argument",
      detail: /262145 bytes/,
    });
    assert.deepEqual(world.keys(), []);
    await run("é".repeat(64)).start("x".repeat(262_139));
  });

  test("keeps runs apart whose ids begin alike", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node((_, flow) => flow.sleep("s", 10).then(() => flow.id));
    const ids = ["a", "a/", "a/000001", "a%2F", "a%252F", "😀"];
    for (const id of ids) await run(id).start();
    assert.deepEqual(await world.until(Promise.all(ids.map((id) => run(id).result()))), ids);
  });

  test("writes a due key from which any id and time can be read again", () => {
    const random = seeded(1);
    const parts = ["/", "%", "2F", "25", "%2F", "a", "é"];
    for (let round = 0; round < 1_000; round++) {
      const id = Array.from({ length: 1 + round % 6 }, () => parts[Math.floor(random.next() * parts.length)])
        .join("");
      const time = Math.floor(10 ** (15.9 * random.next()));
      const key = new WorkflowKeys("shop", "order").due(time, id);
      assert.deepEqual([idOfKey(key), timeOfDueKey(key)], [id, time]);
    }
  });
});

describe("result", () => {
  test("waits longer than a call may last, through a restart of the service", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const method = (_, flow) => flow.sleep("s", 2 * MINUTE).then(() => "late");
    const first = await world.node(method);
    const run = workflows(first.mesh, "shop").order("1");
    await run.start();
    const result = run.result();
    await world.clock.advance(70_000);
    await first.stop();
    await world.clock.advance(30_000);
    await world.node(method);
    assert.equal(await world.until(result), "late");
  });

  test("gives up after its timeout, by its signal, and after a minute without the service", async () => {
    await using world = new WorkflowWorld();
    const node = await world.node((_, flow) => flow.sleep("s", DAY));
    await assert.rejects(node.run().result(), { status: "not_found" });
    await node.run().start();
    const failure = async (options) => {
      const began = world.clock.now();
      return await world.until(
        node.run().result(options).catch(({ status }) => [status, world.clock.now() - began]),
      );
    };
    assert.deepEqual(await failure({ timeout: 40_000 }), ["deadline_exceeded", 40_000]);
    const controller = new AbortController();
    world.clock.after(500, () => controller.abort());
    assert.deepEqual(await failure({ signal: controller.signal }), ["canceled", 500]);
    await assert.rejects(node.run().result({ timeout: 0 }), RangeError);
    await node.stop();
    const [status, ms] = await failure();
    assert.deepEqual([status, Math.round(ms / MINUTE)], ["unavailable", 1]);
  });

  test("reads the head once on the node that ends the run, and with growing pauses on another node", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const method = (_, flow) => flow.step("a", () => world.sleep(500));
    const nodes = [await world.node(method), await world.node(method)];
    const began = world.clock.now();
    await nodes[0].run().start();
    const times = await world.until(
      Promise.all(nodes.map(({ run }) => run().result().then(() => world.clock.now() - began))),
    );
    const reads = nodes.map(({ operations }) =>
      operations.filter(({ name, key }) => name === "get" && key.endsWith("/1")).length
    );
    assert.deepEqual([times, reads], [[500, 750], [1, 5]]);
  });

  test("responds with the state before the deadline of a plain call", async () => {
    await using world = new WorkflowWorld();
    const { run, mesh } = await world.node((_, flow) => flow.sleep("s", DAY));
    await run().start();
    await world.clock.advance(0);
    assert.deepEqual(await world.until(mesh.call("shop", "Shop.OrderResult", { id: "1" })), {
      state: "waiting",
    });
  });

  test("never returns the output of a later run with the same id", async () => {
    await using world = new WorkflowWorld();
    const reader = await world.node((input) => input);
    const other = await world.node((input) => input);
    await other.run().start("first");
    await world.clock.advance(10);
    reader.around = async (perform, { name, key }) => {
      if (name === "get" && key.includes("/log/")) {
        await other.remove("1");
        await other.run().start("second");
        await other.run().result();
      }
      return perform();
    };
    await assert.rejects(reader.run().result(), { status: "not_found" });
  });
});

describe("a run that has ended", () => {
  const options = { retention: MINUTE, signals: { note: z.void() } };
  const method = async (steps, flow) => {
    for (let n = 0; n < steps; n++) await flow.step(`${n}`, () => {});
    await flow.sleep("s", 1_000);
    return steps;
  };

  test("is deleted with its journal and signals when its retention is over", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(method, options);
    await run().start(150);
    for (let n = 0; n < 60; n++) await run().send("note");
    assert.equal(await world.state(run(), MINUTE + 999), "done");
    await assert.rejects(world.status(run(), 1), { status: "not_found" });
    assert.deepEqual(world.keys(), []);
  });

  test("stays for a retention that is raised later, and for its own if that is lowered", async () => {
    for (const [later, kept] of [[3 * MINUTE, 3 * MINUTE], [5_000, MINUTE]]) {
      await using world = new WorkflowWorld();
      const first = await world.node(method, options);
      await first.run().start(1);
      const { ended } = await world.status(first.run(), 1_000);
      await first.stop();
      const { run } = await world.node(method, { retention: later });
      assert.equal(await world.state(run(), Number(ended) + kept - 1 - world.clock.wall()), "done");
      await world.clock.advance(1_000);
      assert.deepEqual(world.keys(), []);
    }
  });

  test("stays if its retention has no end, until an operator deletes it", async () => {
    await using world = new WorkflowWorld();
    const { run, remove } = await world.node(method, { retention: Infinity });
    await run().start(1);
    await world.clock.advance(0);
    await assert.rejects(remove("1"), { status: "failed_precondition", detail: /cancel it first/ });
    assert.deepEqual([await world.state(run(), 1_000), world.keys("due")], ["done", []]);
    await remove("1");
    assert.deepEqual(world.keys(), []);
  });

  test("is gone for callers once its deletion has begun, and a late deletion spares a new run", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const slow = await world.node(method, options);
    await slow.run().start(150);
    await world.clock.advance(1_000);
    const held = [];
    slow.around = (perform, { name }) => name === "commit" && held.push(perform) > 1 ? away() : perform();
    await world.clock.advance(MINUTE);
    await assert.rejects(slow.run().status(), { status: "not_found" });
    slow.around = (perform) => perform();
    await slow.run().start(100);
    await world.clock.advance(2_000);
    await held[1]();
    assert.deepEqual([await world.until(slow.run().result()), world.journalEntries().length], [100, 104]);
  });
});
