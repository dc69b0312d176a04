import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { MuonError } from "../../mod.ts";
import { MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";

const fail = (status) => Promise.reject(new MuonError(status, "no"));

/** Steps whose work and undo are noted in `done`. */
function noting() {
  const done = [];
  const step = (flow, name, work = () => name.toUpperCase(), { undo = () => {}, ...options } = {}) =>
    flow.step(name, (ctx) => (done.push(name), work(ctx)), {
      ...options,
      undo: (ctx, output, attempt) => (done.push(`undo ${name} ${output}`), undo(ctx, attempt)),
    });
  return { done, step };
}

describe("a run that fails", () => {
  for (const [undos, expected] of [["ac", ["a"]], ["abcd", ["d", "b", "a"]]]) {
    test(`goes on after a failed undo, if the fix has the undos ${undos}`, async () => {
      await using world = new WorkflowWorld();
      const method = (names, undo) => async (_, flow) => {
        for (const name of "abcd") {
          await flow.step(name, () => {}, { undo: names.includes(name) ? () => undo(name) : undefined });
        }
        await fail("not_found");
      };
      const old = await world.node(method("abc", (name) => name === "b" && fail("not_found")));
      await old.run().start();
      assert.equal(await world.state(old.run()), "blocked");
      await old.stop();
      const undone = [];
      const { run } = await world.node(method(undos, (name) => undone.push(name)));
      await run().resume();
      assert.deepEqual([await world.state(run()), undone], ["failed", expected]);
    });
  }

  test("logs at once that an undo uses flow", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node((_, flow) =>
      flow.step("a", () => fail("not_found"), { undo: () => flow.sleep("inner", 1), timeout: 100 })
    );
    await run().start();
    await world.clock.advance(0);
    assert.equal(world.logged(/cannot use flow.*inner/).length, 1);
  });

  test("undoes each step that it has reached, the last first, after the running steps have ended", async () => {
    await using world = new WorkflowWorld();
    const { done, step } = noting();
    const { run } = await world.node(async (_, flow) => {
      await step(flow, "a");
      await flow.step("without undo", () => {});
      await Promise.all([
        step(flow, "b", () => fail("not_found")),
        step(flow, "c", (ctx) => world.sleep(5_000, ctx.signal).then(() => "late")).then(() =>
          step(flow, "never")
        ),
      ]);
    }, { signals: { stop: z.void() } });
    await run().start();
    const { state, reason } = await world.status(run());
    assert.deepEqual([state, reason], ["undoing", 'The run has failed in the step "b": [not_found] no']);
    await assert.rejects(run().send("stop"), { status: "failed_precondition", detail: /has failed/ });
    await assert.rejects(world.until(run().result()), { status: "not_found", id: "shop" });
    assert.deepEqual(done, ["a", "b", "c", "undo c late", "undo b undefined", "undo a A"]);
    for (const late of ["cancel", "resume"]) {
      await assert.rejects(run()[late](), { status: "failed_precondition" });
    }
  });

  test("repeats an undo, also that of a step with one attempt", async () => {
    await using world = new WorkflowWorld();
    const { done, step } = noting();
    const undo = (_, { attempt }) => attempt === 3 || fail("unavailable");
    const { run } = await world.node(
      (_, flow) => step(flow, "a", () => fail("internal"), { undo, retry: { attempts: 1 } }),
      { onFault: "fail" },
    );
    await run().start();
    const { state, open } = await world.status(run());
    assert.deepEqual([state, open[0].type, world.runRecord().owner], ["undoing", "undo", undefined]);
    assert.deepEqual([await world.state(run(), MINUTE), done.length], ["failed", 4]);
  });

  test("is blocked until it is resumed if an undo fails for good", async () => {
    await using world = new WorkflowWorld();
    const { done, step } = noting();
    let isMended = false;
    const { run } = await world.node(async (_, flow) => {
      await step(flow, "a");
      await step(flow, "b", undefined, { undo: () => isMended || fail("permission_denied") });
      await step(flow, "c", () => fail("aborted"));
    });
    await run().start();
    const { state, reason } = await world.status(run(), 120 * MINUTE);
    assert.deepEqual([state, world.keys("blocked")], ["blocked", ["blocked/1"]]);
    assert.match(reason, /undo of "b" has failed: \[permission_denied\]/);
    isMended = true;
    await run().resume();
    assert.deepEqual([await world.state(run()), world.keys("blocked")], ["failed", []]);
    assert.deepEqual(done.slice(3), ["undo c undefined", "undo b B", "undo b B", "undo a A"]);
  });
});

describe("a cancel", () => {
  test("undoes a waiting run, without resuming its method", async () => {
    await using world = new WorkflowWorld();
    const { done, step } = noting();
    const { run } = await world.node(async (_, flow) => {
      await step(flow, "a");
      await flow.sleep("s", MINUTE).finally(() => done.push("finally"));
    });
    await run().start();
    await world.clock.advance(10);
    await run().cancel();
    await assert.rejects(run().result(), { status: "canceled" });
    await run().cancel();
    assert.deepEqual([await world.state(run(), MINUTE), done], ["canceled", ["a", "undo a A"]]);
  });

  test("aborts a running step on another node, waits for it, and passes its output to the undo", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const { done, step } = noting();
    const method = async (_, flow) => {
      const work = (ctx) =>
        world.sleep(MINUTE, ctx.signal).catch(({ status }) => world.sleep(500).then(() => status));
      await step(flow, "a", work, { undo: (ctx) => world.sleep(4_000, ctx.signal) });
      await step(flow, "never");
    };
    const options = { signals: { stop: z.void() } };
    const owner = await world.node(method, options);
    const { run } = await world.node(method, options);
    await owner.run().start();
    await world.clock.advance(0);
    await run().cancel();
    await assert.rejects(run().send("stop"), { status: "failed_precondition", detail: /is canceled/ });
    assert.deepEqual([await world.state(run(), 400), done], ["undoing", ["a"]]);
    assert.deepEqual([await world.state(run(), 4_500), done], ["canceled", ["a", "undo a canceled"]]);
  });

  for (const [commit, expected] of [[2, ["a", "undo a A"]], [4, ["a", "b", "undo b B", "undo a A"]]]) {
    test(`wins if it comes just before commit ${commit} of 4`, async () => {
      await using world = new WorkflowWorld({ polls: true });
      const { done, step } = noting();
      const method = async (_, flow) => [await step(flow, "a"), await step(flow, "b")];
      const owner = await world.node(method);
      const { run } = await world.node(method);
      let commits = 0;
      owner.around = async (perform, { name }) => {
        if (name === "commit" && ++commits === commit) await run().cancel();
        return perform();
      };
      await owner.run().start();
      assert.deepEqual([await world.state(run()), done], ["canceled", expected]);
    });
  }

  test("ends a run that has not begun without an undo, and a run that is undoing as canceled", async () => {
    await using world = new WorkflowWorld();
    const { done, step } = noting();
    const undo = () => world.sleep(1_000);
    const { run } = await world.node((_, flow) => step(flow, flow.id, () => fail("aborted"), { undo }), {
      concurrency: 1,
    });
    for (const id of "ab") await run(id).start();
    await world.clock.advance(0);
    for (const id of "ab") await run(id).cancel();
    assert.deepEqual([await world.state(run("b")), await world.state(run("a"), 1_000)], [
      "canceled",
      "canceled",
    ]);
    assert.deepEqual(done, ["a", "undo a undefined"]);
  });

  test("undoes a run that a bug in its method has blocked", async () => {
    await using world = new WorkflowWorld();
    const { done, step } = noting();
    const { run } = await world.node(async (_, flow) => (await step(flow, "a")).no.such);
    await run().start();
    assert.equal(await world.state(run()), "blocked");
    await run().cancel();
    assert.deepEqual([await world.state(run()), done], ["canceled", ["a", "undo a A"]]);
  });
});

describe("a journal", () => {
  for (const [what, size, steps] of [["10,000 facts", 0, 9_999], ["16 MiB", 260_000, 65]]) {
    test(`of ${what} fails a run with onFault "fail", after one warning`, async () => {
      await using world = new WorkflowWorld();
      const { done, step } = noting();
      let count = 0;
      const { run } = await world.node(async (_, flow) => {
        await step(flow, "first", () => (count++, new Uint8Array(size)), {
          undo: (_, { attempt }) => attempt > 1 || fail("internal"),
        });
        for (let n = 0;; n++) await flow.step(`${n}`, () => (count++, new Uint8Array(size)));
      }, { onFault: "fail" });
      await run().start();
      await assert.rejects(world.until(run().result()), { status: "out_of_range", detail: /successor/ });
      assert.deepEqual([count, done.length, world.logged(/half of its largest size/).length], [steps, 3, 1]);
    });
  }
});
