import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MuonError } from "../../../mod.ts";
import { away, MINUTE, WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";
import { workflows } from "../client.ts";
import { reportProgress } from "../progress.ts";

describe("the progress of a run", () => {
  test("costs two commits a second and no journal entry, and its last value is stored with the step", async () => {
    await using world = new WorkflowWorld();
    const shop = await world.node(async (_, flow) => {
      await flow.step("count", async (ctx) => {
        for (let done = 1; done <= 3_000; done++) {
          if (done % 10 === 0) await world.sleep(10);
          reportProgress(ctx, { done });
        }
      });
      await flow.sleep("rest", MINUTE);
    });
    await shop.run().start();
    const { done } = (await world.status(shop.run(), 1_250)).progress as { done: number };
    assert.ok(done > 700 && done < 1_300, String(done));
    assert.deepEqual((await world.status(shop.run(), 1_750)).progress, { done: 3_000 });
    assert.ok(shop.operations.filter(({ name }) => name === "commit").length <= 10);
    assert.deepEqual(world.journalEntries().map(({ kind }) => kind), ["start", "ok", "open"]);
  });

  test("is stored although the step then stays silent, and is not overwritten by an attempt that has timed out", async () => {
    await using world = new WorkflowWorld();
    const shop = await world.node((_, flow) =>
      flow.step("a", async (ctx, { attempt }) => {
        reportProgress(ctx, "begun");
        await world.sleep(10);
        reportProgress(ctx, `attempt ${attempt}`);
        await world.sleep(6_000);
        reportProgress(ctx, "late");
      }, { timeout: 5_000, retry: { backoff: 0, maxBackoff: 0 } })
    );
    await shop.run().start();
    assert.equal((await world.status(shop.run(), 600)).progress, "attempt 1");
    assert.equal((await world.status(shop.run(), 7_000)).progress, "attempt 2");
    await shop.run().cancel();
    await world.clock.advance(MINUTE);
  });

  test("must be JSON of at most 1 KiB", () => {
    const ctx = { signal: new AbortController().signal };
    reportProgress(ctx, "x".repeat(1_022));
    assert.throws(() => reportProgress(ctx, "é".repeat(512)), /1024 bytes as JSON: this one has 1026/);
    assert.throws(() => reportProgress(ctx, undefined), /must be a JSON value/);
    assert.throws(() => reportProgress(ctx, { share: 0 / 0 }), /at share: it is NaN/);
    assert.throws(() => reportProgress(ctx, new Set([1])), /it is a Set/);
    assert.throws(() => reportProgress(0.5 as never, undefined), /needs the context/);
  });
});

describe("watch", () => {
  const method = (world) => async (_, flow) => {
    await flow.step("work", async (ctx) => {
      reportProgress(ctx, 0.5);
      await world.sleep(3_000);
      reportProgress(ctx, 1);
      if (flow.id === "fails") throw new MuonError("not_found", "No such video");
      if (flow.id === "hides") {
        throw new MuonError("failed_precondition", "10.0.0.1 refuses", { id: "muon.kv" });
      }
    });
    return new Date(7);
  };
  const collect = async (world, run) =>
    (await world.until(Array.fromAsync(run.watch()))).map(({ ended, ...update }) =>
      ended === undefined ? update : { ...update, ended: true }
    );

  for (const polls of [true, false]) {
    test(`streams each change and each kind of end from another node${polls ? " that polls" : ""}`, async () => {
      await using world = new WorkflowWorld({ polls });
      const options = { onFault: "fail" };
      const [worker, reader] = [
        await world.node(method(world), options),
        await world.node(method(world), options),
      ];
      const ends = {
        succeeds: { state: "done", output: new Date(7) },
        fails: { state: "failed", error: { status: "not_found", detail: "No such video" } },
        hides: {
          state: "failed",
          error: {
            status: "failed_precondition",
            detail: "Something that this service depends on has failed",
          },
        },
      };
      for (const [id, end] of Object.entries(ends)) {
        await worker.run(id).start();
        await world.clock.advance(0);
        const updates = await collect(world, reader.run(id));
        const last = { ...end, progress: 1, ended: true };
        assert.deepEqual([updates[0], updates.at(-1)], [{ state: "running", progress: 0.5 }, last]);
        assert.equal(new Set(updates.map((update) => JSON.stringify(update))).size, updates.length);
        assert.deepEqual(await collect(world, reader.run(id)), [last]);
      }
      await assert.rejects(collect(world, reader.run("none")), { status: "not_found" });
    });
  }

  test("ends for a run that is canceled before its first step", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const options = { limit: { runs: 1 } };
    const [worker, reader] = [
      await world.node(method(world), options),
      await world.node(method(world), options),
    ];
    for (const id of ["1", "2"]) await worker.run(id).start();
    void world.sleep(500).then(() => worker.run("2").cancel());
    assert.deepEqual(await collect(world, reader.run("2")), [
      { state: "waiting", queued: true },
      { state: "canceled", ended: true },
    ]);
  });

  test("throws if its run disappears", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const shop = await world.node((_, flow) => flow.sleep("rest", MINUTE));
    await shop.run().start();
    void world.sleep(2_000).then(() => world.changeRunRecord({ deleting: true }));
    await assert.rejects(collect(world, shop.run()), { status: "not_found" });
  });

  test("outlasts an outage of the store and the stop of its node, and reads nothing after its reader has left", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const sleeper = (_, flow) => flow.sleep("rest", MINUTE);
    const first = await world.node(sleeper);
    await first.run().start();
    await world.clock.advance(0);
    const run = workflows<InstanceType<typeof first.Shop>>(first.mesh, "shop").order("1");
    for await (const _ of run.watch()) break;
    await world.clock.advance(0);
    first.operations.length = 0;
    await world.clock.advance(5_000);
    assert.deepEqual(first.operations.filter(({ key }) => key.includes("/run/")), []);

    const updates = Array.fromAsync(run.watch());
    await world.clock.advance(10_000);
    assert.ok(first.operations.filter(({ key }) => key.includes("/run/")).length <= 13);
    first.around = away;
    await world.clock.advance(5_000);
    await first.stop();
    await world.node(sleeper);
    assert.equal((await world.until(updates)).at(-1)!.state, "done");
  });
});
