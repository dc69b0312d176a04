/** What `resume` does to a step in its back-off, and to a run that the code cannot continue. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { describe, test } from "node:test";
import { z } from "zod";
import { definitionOf, MuonError } from "../../mod.ts";
import { DAY, MINUTE, never, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { joinResponseMessages } from "./inspect/messages.ts";

const HOUR = 60 * MINUTE;
const down = () => Promise.reject(new MuonError("unavailable", "The bank is down"));
const TWICE = { retry: { attempts: 2, backoff: 2 * HOUR, maxBackoff: 2 * HOUR } };

async function ask({ Shop, service }, request) {
  const inspector = await definitionOf(Shop).jobs[0].workflow.inspect(service, "shop");
  return await joinResponseMessages(inspector.respond(request));
}

const resumeAsOperator = (node) => ask(node, { action: "resume", id: "1" });

/** Starts a run whose method gets work that fails until `world.work` is replaced. `attempts` has their numbers. */
async function shop(method, options = {}, worldOptions = {}) {
  const world = Object.assign(new WorkflowWorld(worldOptions), { attempts: [], work: down });
  const work = (...args) => (world.attempts.push(args.at(-1).attempt), world.work());
  world.deploy = (code = method, how = options) => world.node((input, flow) => code(flow, work, input), how);
  world.first = await world.deploy();
  world.run = world.first.run();
  await world.run.start();
  await world.clock.advance(1_000);
  return world;
}

const charges = (flow, work) => flow.step("charge", work, TWICE);

describe("resume tries a step in its back-off", () => {
  test("once, and leaves its attempts and the time of the next as they were", async () => {
    await using world = await shop(charges);
    const { open } = await world.run.status();
    for (const resume of [() => world.run.resume(), () => resumeAsOperator(world.first)]) {
      await resume();
      const status = await world.status(world.run, 1_000);
      assert.deepEqual([status.state, status.open], ["waiting", open]);
    }
    assert.deepEqual(world.attempts, [1, 2, 2]);
    assert.deepEqual([await world.state(world.run, DAY), world.attempts], ["blocked", [1, 2, 2, 2]]);
  });

  test("and follows retryAfter if it fails", async () => {
    await using world = await shop((flow, work) => flow.step("charge", work, { retryAfter: () => HOUR }));
    await world.run.resume();
    assert.equal((await world.status(world.run)).open[0].until, world.clock.wall() + HOUR);
  });

  test("within its time limit", async () => {
    await using world = await shop((flow, work) =>
      flow.step("charge", work, { retry: { ...TWICE.retry, for: MINUTE } })
    );
    await world.run.resume();
    assert.deepEqual([await world.state(world.run, MINUTE), world.attempts], ["blocked", [1, 2]]);
  });

  test("while another node runs a parallel step", async () => {
    await using world = await shop((flow, work) =>
      Promise.all([charges(flow, work), flow.step("long", never)])
    );
    await resumeAsOperator(await world.deploy());
    await world.clock.advance(100);
    assert.deepEqual(world.attempts, [1, 2]);
    world.first.cut();
  });

  test("also if the node dies in that attempt", async () => {
    await using world = await shop(charges);
    world.work = never;
    await world.run.resume();
    await world.clock.advance(0);
    world.first.cut();
    world.work = () => "paid";
    const { run } = await world.deploy();
    assert.deepEqual([await world.state(run(), 15_000), world.attempts], ["done", [1, 2, 2]]);
  });

  test("also if the node stops before that attempt", async () => {
    await using world = await shop(charges);
    let stopping;
    world.first.around = (perform, { name, key }) => {
      const isClaimed = world.runRecord().owner !== undefined;
      if (name === "list" && key.includes("/log/") && isClaimed) stopping ??= world.first.service.stop();
      return isClaimed ? world.sleep(100).then(perform) : perform();
    };
    await world.run.resume();
    await world.clock.advance(5_000);
    assert.deepEqual([stopping !== undefined, world.attempts], [true, [1]]);
    await world.deploy();
    await world.clock.advance(1_000);
    assert.deepEqual(world.attempts, [1, 2]);
  });

  test("of an undo, and not the step that was canceled", async () => {
    const retry = { backoff: 2 * HOUR, maxBackoff: 2 * HOUR };
    await using world = await shop((flow, undo) => flow.step("charge", down, { undo, retry }));
    await world.run.cancel();
    for (let round = 0; round < 2; round++) {
      await world.clock.advance(1_000);
      await resumeAsOperator(world.first);
    }
    assert.deepEqual([await world.state(world.run, 1_000), world.attempts], ["undoing", [1, 2, 2]]);
  });

  test("of a child only if the child is resumed", async () => {
    await using world = new WorkflowWorld();
    let work = down;
    const pack = { method: (_, flow) => flow.step("wrap", () => work(), TWICE) };
    const node = await world.node((_, flow) => flow.call("parcel", "pack", 1, { id: "p" }), { pack });
    await node.run().start();
    await world.clock.advance(1_000);
    work = () => "wrapped";
    await assert.rejects(resumeAsOperator(node), /is not blocked/);
    await node.client.pack("p").resume();
    assert.equal(await world.state(node.run(), 1_000), "done");
  });

  test("but not the same step after a restart", async () => {
    await using world = await shop(async (flow, work) => (await charges(flow, work), flow.restart()));
    world.work = () => void (world.work = down);
    await world.run.resume();
    await world.clock.advance(1_000);
    assert.deepEqual(world.attempts, [1, 2, 1]);
  });

  test("but not while its run waits for a limit", async () => {
    await using world = await shop(charges);
    world.changeRunRecord({ requeued: true });
    await assert.rejects(resumeAsOperator(world.first), /is not blocked/);
  });
});

test("resume does not end a sleep, and only an operator gets an error for that", async () => {
  await using world = await shop((flow) => flow.sleep("a day", DAY));
  const before = world.runRecord();
  await world.run.resume();
  await assert.rejects(
    resumeAsOperator(world.first),
    /no step waits for its next attempt: its state is waiting/,
  );
  assert.deepEqual(world.runRecord(), before);
});

describe("an operator's resume names the cures if the code cannot continue a run after", () => {
  const cases = {
    "a step in finally": [async (flow, work) => {
      try {
        await flow.step("charge", work, { retry: { attempts: 1 } });
      } finally {
        await flow.step("audit", () => {});
      }
    }, /has gone on after the error of the step "charge"/],
    "a bug": [() => assert.fail("a typo"), /a typo/],
    "an error that is not deliberate": [down, /not deliberate/],
    "an invalid output": [() => 1, /output of order/, { output: z.string() }],
  };
  for (const [what, [method, reason, options]] of Object.entries(cases)) {
    test(what, async () => {
      await using world = await shop(method, options);
      const [before, attempts] = [world.runRecord(), [...world.attempts]];
      const { status, detail } = await resumeAsOperator(world.first).catch((error) => error);
      assert.equal(status, "failed_precondition");
      assert.match(detail, /^The run "1" stays blocked. Deploy code that can continue it, or cancel the run/);
      assert.match(detail, reason);
      const { runs } = await ask(world.first, { action: "select", for: "resume" });
      const { done, refused } = await ask(world.first, { action: "resume", runs });
      assert.deepEqual([done, refused[0].ids, world.runRecord(), world.attempts], [
        0,
        ["1"],
        before,
        attempts,
      ]);
      await world.run.resume();
      await world.run.cancel();
      assert.equal(await world.state(world.run, 1_000), "canceled");
    });
  }

  test("a change that does not fit, until it is fixed", async () => {
    const sleeps = (name) => (flow) => flow.sleep(name, MINUTE);
    await using world = await shop(sleeps("old"));
    await world.first.stop();
    const bad = await world.deploy(sleeps("new"));
    assert.equal(await world.state(bad.run(), MINUTE), "blocked");
    await assert.rejects(resumeAsOperator(bad), /fits its journal, or delete the run.* the sleep "old"/);
    await bad.stop();
    const fixed = await world.deploy();
    await resumeAsOperator(fixed);
    assert.equal(await world.state(fixed.run()), "done");
  });

  test("damage to its journal", async () => {
    await using world = await shop(() => assert.fail("a typo"));
    world.memory.commit([{ key: "muon.flow/log/shop/order/1/000000", value: null }]);
    await assert.rejects(resumeAsOperator(world.first), /Restore a backup, or delete the run/);
  });
});

test("an operator's resume goes ahead if the failed step can run again with the new code", async () => {
  const failsOnce = (flow, work) => flow.step("charge", work, { retry: { attempts: 1 } });
  await using world = await shop((flow, work) => failsOnce(flow, work).catch(() => assert.fail("a typo")));
  await world.first.stop();
  const fixed = await world.deploy(failsOnce);
  await resumeAsOperator(fixed);
  assert.match((await world.status(fixed.run())).reason, /^Only resume repeats/);
});

test("an operator's resume tries the method in the scope in which a node runs it", async () => {
  await using world = new WorkflowWorld();
  const scope = new AsyncLocalStorage();
  let isFixed = false;
  const method = () => assert.ok(isFixed && scope.getStore());
  const node = await world.node(method, {}, { withScope: (work) => scope.run(true, work) });
  await node.run().start();
  assert.equal(await world.state(node.run()), "blocked");
  isFixed = true;
  await resumeAsOperator(node);
  assert.equal(await world.state(node.run()), "done");
});

test("a node with older code does not judge a run of a higher version", async () => {
  await using world = await shop(() => assert.fail("a typo"), { version: 2 });
  assert.deepEqual(await resumeAsOperator(await world.deploy(undefined, { version: 1 })), { id: "1" });
});
