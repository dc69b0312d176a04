/** A node that is slow between a read and its commit undoes nothing that other nodes have done meanwhile. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { MuonError } from "../../mod.ts";
import { track } from "../../tests/support/stepped_time.ts";
import { away, MINUTE, never, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";

const signals = { go: z.number() };
const KEY = { idempotencyKey: "k" };

const isCommit = ({ name }) => name === "commit";
const writes = (part) => ({ steps = [] }) => steps.some(({ key, value }) => key.includes(part) && value);

/** Holds back the next operation of a node that fits. The result lets it reach the store. */
function delay(world, node, fits) {
  const released = Promise.withResolvers();
  let isHeld = false;
  node.around = async (perform, operation) => {
    if (!isHeld && fits(operation)) {
      isHeld = true;
      await released.promise;
    }
    return await perform();
  };
  return async () => {
    assert.ok(isHeld, "the node has not begun the operation");
    released.resolve();
    await world.clock.advance(0);
  };
}

describe("a node that tidies up late after a restart", () => {
  async function method(input, flow) {
    if (input === "restarted") return;
    const { data } = await flow.wait("first", "go");
    if (input === "restarts") return flow.restart("restarted");
    await flow.sleep("pause", MINUTE);
    return [data, (await flow.wait("second", "go")).data];
  }

  /** Holds back an operation that follows a restart, while another node ends the run and deletes it. */
  async function deletedMeanwhile(world, fits) {
    const options = { signals, retention: MINUTE };
    const slow = await world.node(method, options);
    const release = delay(world, slow, fits);
    await slow.run().start("restarts");
    await slow.run().send("go", 0, KEY);
    await world.clock.advance(0);
    const other = await world.node(method, options);
    await world.until(other.run().result());
    await other.remove("1");
    return { run: other.run(), release };
  }

  const listsJournal = ({ range }) => range?.before?.includes("/log/");

  test("keeps the journal of a later run with the same id", async () => {
    await using world = new WorkflowWorld();
    const { run, release } = await deletedMeanwhile(world, listsJournal);
    await run.start("later");
    await run.send("go", 1);
    await world.clock.advance(0);
    const facts = world.journalEntries();
    await release();
    assert.deepEqual(world.journalEntries(), facts);
  });

  for (
    const [what, fits] of [["journal", listsJournal], ["signals", ({ key }) => /\/in\/.*\/$/.test(key)]]
  ) {
    test(`and lists the ${what} of a later run lets that run still recognize a repeated signal`, async () => {
      await using world = new WorkflowWorld();
      const { run, release } = await deletedMeanwhile(world, fits);
      await run.start("later");
      await run.send("go", 1, KEY);
      await world.clock.advance(0);
      await release();
      await world.clock.advance(2 * MINUTE);
      await run.send("go", 1, KEY);
      await run.send("go", 2);
      assert.deepEqual(await world.until(run.result()), [1, 2]);
    });
  }

  test("keeps the data of a later run's signal that has the same key", async () => {
    await using world = new WorkflowWorld();
    const { run, release } = await deletedMeanwhile(world, ({ steps }) => steps?.[0].key.includes("/in/"));
    await run.start("later");
    await run.send("go", 1);
    await run.send("go", 2, KEY);
    await release();
    assert.equal(await world.state(run, MINUTE), "done");
    assert.deepEqual(await run.result(), [1, 2]);
  });
});

test("a slow deletion of a long run ends at its first refusal, and keeps a later run with the same id", async () => {
  await using world = new WorkflowWorld();
  const method = async (steps, flow) => {
    for (let n = 0; n < steps; n++) await flow.step(`${n}`, () => {});
    return steps;
  };
  const [slow, other] = [await world.node(method), await world.node(method)];
  await other.run().start(50);
  await world.until(other.run().result());
  const release = delay(world, slow, ({ steps }) => steps?.some(({ key }) => key.includes("/log/")));
  const deletion = track(slow.remove("1"));
  await world.clock.advance(0);
  await other.run().start(1);
  await world.clock.advance(0);
  await release();
  assert.deepEqual([deletion.state, await other.run().result()], ["resolved", 1]);
});

describe("a slow retry", () => {
  /** Starts two nodes, and a run whose two steps fail one after the other, each at its first attempt. */
  async function failedRun(world) {
    const attempts = [];
    const method = (input, flow) =>
      Promise.all([0, 1].map((ms) =>
        flow.step(`${ms}`, async () => {
          await world.sleep(ms);
          if (attempts.push(ms) <= 2) throw new MuonError("not_found", "a typo");
          return input;
        })
      ));
    const [slow, other] = [await world.node(method), await world.node(method)];
    await other.run().start("first");
    assert.equal(await world.state(other.run(), 10), "failed");
    return { slow, other, attempts };
  }

  test("does not revive a run that another retry has brought to its end", async () => {
    await using world = new WorkflowWorld();
    const { slow, other, attempts } = await failedRun(world);
    const release = delay(world, slow, writes("/run/"));
    const retry = track(slow.retry("1"));
    await world.clock.advance(0);
    await other.retry("1");
    await world.clock.advance(10);
    await release();
    assert.match(String(retry.error), /its state is done/);
    assert.deepEqual([await other.run().result(), attempts.length], [["first", "first"], 4]);
  });

  test("writes nothing into the journal of a later run with the same id", async () => {
    await using world = new WorkflowWorld();
    const { slow, other } = await failedRun(world);
    const release = delay(world, slow, isCommit);
    const retry = track(slow.retry("1"));
    await world.clock.advance(0);
    await other.remove("1");
    await other.run().start("later");
    await world.clock.advance(10);
    const facts = world.journalEntries();
    await release();
    assert.match(String(retry.error), /its state is done/);
    assert.deepEqual(world.journalEntries(), facts);
  });
});

describe("a signal that another node has stored meanwhile", () => {
  const waits = async (_, flow) => (await flow.wait("go", "go")).data;

  test("outlasts the commit of another signal", async () => {
    await using world = new WorkflowWorld();
    const method = async (_, flow) => {
      await flow.sleep("pause", MINUTE);
      return [(await flow.wait("a", "go")).data, (await flow.wait("b", "go")).data];
    };
    const [slow, other] = [await world.node(method, { signals }), await world.node(method, { signals })];
    await other.run().start();
    await world.clock.advance(0);
    const release = delay(world, slow, isCommit);
    const sending = slow.run().send("go", 2);
    await world.clock.advance(0);
    await other.run().send("go", 1);
    await release();
    await sending;
    assert.equal(await world.state(other.run(), MINUTE), "done");
    assert.deepEqual(await other.run().result(), [1, 2]);
  });

  test("outlasts the commit that lets its run leave the queue", async () => {
    await using world = new WorkflowWorld();
    const options = { signals, limit: { runs: 1 } };
    const [slow, other] = [await world.node(waits, options), await world.node(waits, options)];
    for (const id of ["1", "2"]) await slow.run(id).start();
    await world.clock.advance(0);
    const release = delay(world, slow, writes("/run/shop/order/2"));
    await slow.run("1").send("go", 1);
    await world.clock.advance(0);
    await other.run("2").send("go", 2);
    await release();
    assert.equal(await world.state(other.run("2"), 1_000), "done");
  });

  test("outlasts the commit that gives its run an earlier turn", async () => {
    await using world = new WorkflowWorld();
    const other = await world.node(waits, { signals, limit: { rate: 0.001 } });
    const slow = await world.node(waits, { signals, limit: { rate: 1 } });
    for (const id of ["1", "2"]) await other.run(id).start();
    await world.clock.advance(0);
    const release = delay(world, slow, writes("/run/shop/order/2"));
    const starting = slow.run("3").start();
    await world.clock.advance(0);
    await other.run("2").send("go", 2);
    await release();
    await starting;
    assert.equal(await world.state(other.run("2"), MINUTE), "done");
  });

  test("outlasts the commit that tells its run about the end of a child", async () => {
    await using world = new WorkflowWorld();
    const parent = async (_, flow) => (await flow.call("parcel", "pack"), await waits(_, flow));
    const options = { signals, pack: { method: (_, flow) => flow.step("a", () => world.sleep(100)) } };
    const slow = await world.node(parent, options);
    await slow.run().start();
    await world.clock.advance(0);
    const other = await world.node(parent, options);
    const release = delay(world, slow, writes("/run/shop/order/1"));
    await world.clock.advance(100);
    await other.run().send("go", 1);
    await release();
    assert.equal(await world.state(other.run(), 1_000), "done");
  });
});

describe("a slow claim", () => {
  test("does not take a run from the node that has claimed it meanwhile", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const begun = [];
    const method = (name) => async (_, flow) => {
      await flow.sleep("pause", 1_000);
      await flow.step("a", () => (begun.push(name), world.sleep(5_000)));
    };
    const slow = await world.node(method("slow"));
    await slow.run().start();
    await world.clock.advance(0);
    const release = delay(world, slow, isCommit);
    await world.clock.advance(1_000);
    const { run } = await world.node(method("other"));
    await release();
    assert.deepEqual([await world.state(run(), 5_000), begun], ["done", ["other"]]);
  });

  test("does not block a run for its takeovers if the run has been canceled meanwhile", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const method = (_, flow) => flow.step("a", never);
    const dead = await world.node(method, {}, { stopTimeout: 0 });
    await dead.run().start();
    dead.cut();
    world.changeRunRecord({ takeovers: 9 });
    const slow = await world.node(method);
    const release = delay(world, slow, writes("/blocked/"));
    await world.clock.advance(11_000);
    await slow.run().cancel();
    await release();
    assert.equal(world.runRecord().canceled, true);
  });
});

describe("another node leaves a run to its owner", () => {
  /** Starts two nodes. The owner has parked a run, which pauses for a second and then has a step of 30 s. */
  async function twoNodes(world) {
    const begun = [];
    const method = (name) => async (_, flow) => {
      await flow.sleep("pause", 1_000);
      await flow.step("a", () => (begun.push(name), world.sleep(30_000)));
    };
    const owner = await world.node(method("owner"), { signals });
    await owner.run().start();
    await world.clock.advance(0);
    return { owner, begun, startOther: () => world.node(method("other"), { signals }) };
  }

  test("while that node still reads the journal after its claim", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const { owner, begun, startOther } = await twoNodes(world);
    const release = delay(world, owner, ({ key }) => key.includes("/log/"));
    await world.clock.advance(1_000);
    await startOther();
    await world.clock.advance(2_000);
    await release();
    assert.deepEqual([begun, world.runRecord().takeovers], [["owner"], undefined]);
  });

  test("when it stores a signal or a cancellation for the run", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const { begun, startOther } = await twoNodes(world);
    await world.clock.advance(1_000);
    const { run } = await startOther();
    const { owner } = world.runRecord();
    await run().send("go", 1);
    await run().cancel();
    await world.clock.advance(2_000);
    assert.deepEqual([begun, world.runRecord().owner], [["owner"], owner]);
  });

  test("for a moment after an outage of the store, although it is the first to see the lease ended", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const { owner, begun, startOther } = await twoNodes(world);
    await world.clock.advance(1_000);
    const other = await startOther();
    owner.around = other.around = away;
    await world.clock.advance(15_000);
    const found = Promise.withResolvers();
    other.around = (perform, { key }) => (key.includes("/run/") && found.resolve(), perform());
    await world.until(found.promise);
    owner.around = (perform) => perform();
    assert.deepEqual([await world.state(other.run(), 20_000), begun], ["done", ["owner"]]);
  });
});
