import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { definitionOf } from "../../mod.ts";
import { DAY, MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { pauseWorkflow, resumeWorkflow } from "./client.ts";

const ORDER = { service: "shop", workflow: "order" };

/** Sends an operator's request to one node. */
async function ask({ Shop, service }, request) {
  const inspector = await definitionOf(Shop).jobs![0]!.workflow!.inspect(service, "shop");
  return (await Array.fromAsync(inspector.respond(request)))[0];
}

for (const polls of [true, false]) {
  describe(`a paused workflow, ${polls ? "on nodes that poll" : "in memory"}`, () => {
    test("finishes running steps, begins none within two seconds on any node, and goes on after resume", async () => {
      await using world = new WorkflowWorld({ polls });
      const began: string[] = [];
      const method = async (_, flow) => {
        for (let index = 0; index < 20; index++) {
          await flow.step(`s${index}`, () => (began.push(`${flow.id} ${index}`), world.sleep(300)));
        }
      };
      const [first, second] = [await world.node(method), await world.node(method)];
      await first.run("a").start();
      await second.run("b").start();
      await ask(first, { action: "pause" });
      await world.clock.advance(1_500);
      const countAtPause = began.length;
      await second.run("c").start();
      await first.stop();
      const third = await world.node(method);
      await third.run("d").start();
      await world.clock.advance(MINUTE);
      assert.equal(began.length, countAtPause);
      assert.equal(
        [...world.journalEntries("a"), ...world.journalEntries("b")].filter(({ kind }) => kind === "ok")
          .length,
        countAtPause,
      );
      const { runs } = await ask(third, { action: "list", state: "queued" });
      assert.deepEqual(runs.map(({ id, queued }) => queued && id), ["a", "b", "c", "d"]);

      await ask(second, { action: "unpause" });
      await second.stop();
      await world.clock.advance(2_000);
      assert.equal(new Set(began.slice(countAtPause).map(([id]) => id)).size, 4);
      await world.clock.advance(10_000);
      assert.deepEqual([began.length, new Set(began).size], [80, 80]);
      assert.equal(world.keys("due").length, 4);
    });

    test("holds retries and deletions, uses up no attempt, and is not late", async () => {
      await using world = new WorkflowWorld({ polls });
      const attempts: number[] = [];
      const shop = await world.node((_, flow) =>
        flow.step("a", (_, { attempt }) => {
          if (flow.id === "retried" && attempts.push(attempt) === 1) throw new Error("once");
        }, { retry: { attempts: 2 } }), { retention: 5_000 });
      await shop.run("done").start();
      await shop.run("retried").start();
      await world.clock.advance(0);
      await world.until(pauseWorkflow(shop.mesh, ORDER));
      const pausedAt = Math.floor(world.clock.wall());
      await world.clock.advance(5 * MINUTE);
      assert.deepEqual([attempts, await world.state(shop.run("done"))], [[1], "done"]);
      await ask(shop, { action: "pause" });
      const summary = await ask(shop, { action: "summary" });
      assert.deepEqual([summary.overdue, summary.isHeld], [0, true]);
      assert.ok(Math.abs(summary.pausedAt - pausedAt) < 1_000);
      await world.until(resumeWorkflow(shop.mesh, ORDER));
      await world.clock.advance(2_000);
      assert.deepEqual([attempts, world.runRecord("done"), world.runRecord("retried").state], [
        [1, 2],
        undefined,
        "done",
      ]);
    });
  });
}

describe("a pause", () => {
  test("keeps the order by key, and the rate after its end", async () => {
    for (const limit of [{ runs: 1 }, { rate: 1 }, { rate: 1, runs: 9 }]) {
      await using world = new WorkflowWorld();
      const began: [string, number][] = [];
      const shop = await world.node(
        (_, flow) => flow.step("a", () => (began.push([flow.id, world.clock.now()]), world.sleep(1_000))),
        { limit },
      );
      await ask(shop, { action: "pause" });
      for (const id of ["d", "c", "x", "b", "a"]) {
        await shop.run(id).start();
        await world.clock.advance(MINUTE);
      }
      await shop.run("x").cancel();
      assert.equal(await world.state(shop.run("x")), "canceled");
      await ask(shop, { action: "unpause" });
      await world.clock.advance(MINUTE);
      assert.deepEqual(began.map(([id]) => id), ["d", "c", "b", "a"]);
      assert.ok(began[3]![1] - began[0]![1] >= 2_000, JSON.stringify([limit, began]));
    }
  });

  test("admits the runs that have queued behind a sleeping run as soon as it ends", async () => {
    await using world = new WorkflowWorld();
    const shop = await world.node((_, flow) => flow.sleep("rest", DAY), { limit: { rate: 1, runs: 2 } });
    await shop.run("1").start();
    await world.clock.advance(1_000);
    await ask(shop, { action: "pause" });
    await shop.run("2").start();
    await ask(shop, { action: "unpause" });
    assert.equal((await world.status(shop.run("2"), 100)).open.length, 1);
  });

  test("holds a step beside a long one, and the run that a signal wakes", async () => {
    await using world = new WorkflowWorld();
    const began: string[] = [];
    const shop = await world.node(async (_, flow) => {
      const long = flow.id === "long" && flow.step("long", () => world.sleep(MINUTE));
      await flow.wait("go", "go");
      await flow.step("next", () => began.push(flow.id));
      await long;
    }, { signals: { go: z.void() }, lease: MINUTE });
    for (const id of ["long", "parked"]) await shop.run(id).start();
    await world.clock.advance(0);
    await ask(shop, { action: "pause" });
    for (const id of ["long", "parked"]) await shop.run(id).send("go");
    await world.clock.advance(5_000);
    assert.deepEqual([began, world.runRecord("parked").inbox.length], [[], 1]);
    await ask(shop, { action: "unpause" });
    await world.clock.advance(1_000);
    assert.deepEqual(began.sort(), ["long", "parked"]);
  });

  test("does not count as the wait of a run that then finds no slot", async () => {
    await using world = new WorkflowWorld();
    const shop = await world.node((_, flow) => flow.step("a", () => world.sleep(9_000)), { concurrency: 1 });
    await ask(shop, { action: "pause" });
    for (const id of ["1", "2"]) await shop.run(id).start();
    await world.clock.advance(DAY);
    await ask(shop, { action: "unpause" });
    await world.clock.advance(3_000);
    assert.equal((await ask(shop, { action: "summary" })).overdue, 3_000);
    const shown = [
      await ask(shop, { action: "show", id: "1" }),
      await ask(shop, { action: "show", id: "2" }),
    ];
    assert.deepEqual(shown.map(({ queued }) => queued), [undefined, true]);
    await world.clock.advance(MINUTE);
  });

  test("is stored although another operator's change comes between its read and its commit", async () => {
    await using world = new WorkflowWorld();
    const [first, second] = [await world.node(() => {}), await world.node(() => {})];
    first.around = async (perform, { name }) => {
      if (name !== "commit") return await perform();
      first.around = (perform) => perform();
      for (const action of ["pause", "unpause"]) await ask(second, { action });
      return await perform();
    };
    await ask(first, { action: "pause" });
    assert.ok((await ask(second, { action: "summary" })).pausedAt);
  });

  test("costs an idle node no read, and many runs at a time one", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const shop = await world.node(() => {});
    await world.clock.advance(MINUTE);
    assert.deepEqual(shop.operations.filter(({ key }) => key.includes("/pause/")), []);
    shop.around = (perform) => world.sleep(10).then(perform);
    await world.until(Promise.all(["1", "2", "3"].map((id) => shop.run(id).start())));
    assert.equal(shop.operations.filter(({ key }) => key.includes("/pause/")).length, 1);
  });

  test("is refused with an id, a filter or a wrong name", async () => {
    await using world = new WorkflowWorld();
    const shop = await world.node(() => {});
    for (const fields of [{ id: "1" }, { prefix: "a" }]) {
      await assert.rejects(ask(shop, { action: "pause", ...fields }), /for a whole workflow/);
    }
    await assert.rejects(
      world.until(pauseWorkflow(shop.mesh, { ...ORDER, workflow: "x" })),
      /no such workflow/,
    );
    await assert.rejects(pauseWorkflow(shop.mesh, "shop" as never), TypeError);
    assert.deepEqual(world.keys("pause"), []);
  });
});
