/** The option `retry.for` of a step. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MuonError } from "../../mod.ts";
import { STORED_RETRY } from "../../runtime/broker/rules.ts";
import { retryPolicyOf } from "../../runtime/base/model/policy.ts";
import { replay } from "../../testing.ts";
import { DAY, MINUTE, never, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { race } from "../mod.ts";
import { timeLineOf } from "./inspect/time_line.ts";
import { exportJournal } from "./replay/exported.ts";

const LIMIT = { retry: { for: 30_000 } };
const HOURLY = { ...LIMIT, retryAfter: () => 60 * MINUTE };
const down = () => Promise.reject(new MuonError("unavailable", "The bank is down"));
const refusedLogin = () => Promise.reject(new MuonError("permission_denied", "No", { id: "muon.postgres" }));
const unknownOutcome = () => Promise.reject(new MuonError("aborted", "Unknown", { id: "muon.once" }));
const caught = (step, flow, world) => step().catch(({ status }) => [status, flow.now() - world.began]);

/** Starts a run whose method gets the step `charge`. `attempts` has the time of each attempt since the start. */
async function shop(work, options, { method = (step) => step(), workflow = {} } = {}) {
  const world = Object.assign(new WorkflowWorld(), { attempts: [], work });
  const charge = (ctx) => (world.attempts.push(world.clock.wall() - world.began), world.work(ctx));
  world.deploy = (stepOptions = options) =>
    world.node((_, flow) => method(() => flow.step("charge", charge, stepOptions), flow, world), workflow);
  world.first = await world.deploy();
  world.run = world.first.run();
  world.began = world.clock.wall();
  await world.run.start();
  await world.clock.advance(0);
  return world;
}

describe("at the end of its time limit, a step", () => {
  test("throws the error of its last attempt, and is not tried again", async () => {
    await using world = await shop(down, HOURLY, { method: caught });
    assert.equal(await world.state(world.run, 29_999), "waiting");
    assert.equal(await world.state(world.run, DAY), "done");
    assert.deepEqual([await world.run.result(), world.attempts], [["unavailable", 30_000], [0]]);
    const [{ failures, outcome }] = timeLineOf(world.journalEntries());
    assert.deepEqual([failures, outcome], [1, "failed"]);
    const run = { service: "shop", workflow: "order", id: "1", version: 1 };
    assert.deepEqual(await replay(world.first.Shop, exportJournal(run, world.journalEntries())), []);
  });

  test("is aborted, also after shorter timeouts", async () => {
    const contexts = [];
    const work = (ctx) => (contexts.push([ctx.signal, ctx.remaining()]), never());
    const options = { ...LIMIT, timeout: 20_000, retryAfter: () => 0 };
    await using world = await shop(work, options, { method: caught });
    assert.deepEqual(await world.until(world.run.result()), ["deadline_exceeded", 30_000]);
    assert.deepEqual(contexts.map(([{ reason }, remaining]) => [reason.detail, remaining]), [
      ['The timeout of the step "charge" is over after 20000 ms', 20_000],
      ['The time limit of the step "charge" is over after 30000 ms', 10_000],
    ]);
  });

  test("throws a fault that has blocked its run", async () => {
    await using world = await shop(refusedLogin, LIMIT, { method: caught });
    assert.equal(await world.state(world.run, 1_000), "blocked");
    assert.deepEqual(await world.state(world.run, 29_000), "done");
    assert.deepEqual(await world.run.result(), ["permission_denied", 30_000]);
    assert.deepEqual(world.attempts, [0]);
  });

  test("keeps an unknown outcome from the method", async () => {
    await using world = await shop(unknownOutcome, LIMIT, { method: caught });
    assert.equal(await world.state(world.run, DAY), "blocked");
    await world.run.resume();
    assert.deepEqual([await world.state(world.run, DAY), world.attempts], ["blocked", [0, DAY]]);
  });

  test("blocks a run that does not catch, and each resume begins one attempt with the same limit", async () => {
    await using world = await shop(down, HOURLY);
    const { state, reason } = await world.status(world.run, DAY);
    assert.deepEqual([state, world.attempts], ["blocked", [0]]);
    assert.match(reason, /^Only resume repeats the step "charge": .*The bank is down/);
    await world.run.resume();
    assert.deepEqual([await world.state(world.run, DAY), world.attempts], ["blocked", [0, DAY]]);
    world.work = never;
    await world.run.resume();
    assert.match((await world.status(world.run, 30_000)).reason, /^Only resume .* time limit/);
    world.work = () => world.sleep(29_000).then(() => "paid");
    await world.run.resume();
    assert.deepEqual([await world.until(world.run.result()), world.attempts.length], ["paid", 4]);
  });

  test("throws at once if a resumed attempt has a fault", async () => {
    await using world = await shop(down, HOURLY);
    await world.clock.advance(DAY);
    const entryCount = world.journalEntries().length;
    world.work = refusedLogin;
    await world.run.resume();
    assert.match((await world.status(world.run)).reason, /^Only resume repeats .*permission_denied/);
    assert.deepEqual([world.journalEntries().length - entryCount, world.logged(/run blocked/).length], [
      1,
      2,
    ]);
  });

  test("is not tried again after its abort, even if the clock was set back", async () => {
    await using world = await shop(never, { ...LIMIT, retryAfter: () => 0 }, { method: caught });
    world.clock.jump(-1_000);
    assert.deepEqual([await world.state(world.run, 30_000), world.attempts], ["done", [0]]);
  });

  test("fails a run with onFault, and retry begins a further attempt", async () => {
    await using world = await shop(down, HOURLY, { workflow: { onFault: "fail" } });
    assert.equal(await world.state(world.run, DAY), "failed");
    world.work = () => "paid";
    await world.first.retry("1");
    assert.deepEqual([await world.until(world.run.result()), world.attempts], ["paid", [0, DAY]]);
  });

  test("blocks a child, whose parent waits", async () => {
    await using world = new WorkflowWorld();
    let work = down;
    const pack = { method: (_, flow) => flow.step("wrap", () => work(), LIMIT) };
    const node = await world.node((_, flow) => flow.call("parcel", "pack", 1, { id: "p" }), { pack });
    await node.run().start();
    assert.equal(await world.state(node.run(), DAY), "waiting");
    work = () => "wrapped";
    assert.equal(await world.state(node.client.pack("p"), DAY), "blocked");
    await node.client.pack("p").resume();
    assert.equal(await world.until(node.run().result()), "wrapped");
  });
});

describe("a time limit outlasts", () => {
  test("a crash in the first attempt", async () => {
    await using world = await shop(never, LIMIT, { method: caught });
    world.first.cut();
    const { run } = await world.deploy();
    assert.deepEqual(await world.until(run().result()), ["deadline_exceeded", 30_000]);
    assert.equal(world.attempts.length, 2);
  });

  test("an outage, after which no attempt begins", async () => {
    await using world = await shop(down, { ...LIMIT, retryAfter: () => 5_000 }, { method: caught });
    await world.first.stop();
    await world.clock.advance(DAY);
    const { run } = await world.deploy();
    assert.deepEqual([(await world.until(run().result()))[0], world.attempts], ["deadline_exceeded", [0]]);
  });

  test("a resume from before its end", async () => {
    await using world = await shop(refusedLogin, LIMIT);
    world.work = never;
    await world.run.resume();
    await world.clock.advance(1_000);
    world.first.cut();
    await world.clock.advance(MINUTE);
    const { run } = await world.deploy();
    assert.deepEqual([await world.state(run(), 5_000), world.attempts], ["blocked", [0, 0]]);
  });

  for (const [sleepMs, winner] of [[20_000, "sleep"], [40_000, "step"]]) {
    test(`an outage in which it races a sleep, and the ${winner} ends first`, async () => {
      const method = (step, flow) =>
        race(flow, [step(), flow.sleep("sleep", sleepMs)]).then(() => "sleep", () => "step");
      await using world = await shop(down, HOURLY, { method });
      await world.first.stop();
      await world.clock.advance(DAY);
      assert.equal(await world.until((await world.deploy()).run().result()), winner);
    });
  }
});

test("a time limit lifts the default of 20 attempts, but not the step's own attempts", async () => {
  for (const [attempts, expected] of [[undefined, 30], [3, 3]]) {
    const options = { retry: { for: 30_000, attempts }, retryAfter: () => 1_000 };
    await using world = await shop(down, options, { method: caught });
    assert.deepEqual([await world.state(world.run, DAY), world.attempts.length], ["done", expected]);
  }
});

test("a time limit that a deploy adds begins with the next attempt, and a deploy can remove it", async () => {
  const hourly = { retryAfter: HOURLY.retryAfter };
  await using world = await shop(down, hourly, { method: caught });
  await world.first.stop();
  const limited = await world.deploy(HOURLY);
  assert.equal(await world.state(limited.run(), 60 * MINUTE + 29_000), "waiting");
  await limited.stop();
  const { run } = await world.deploy(hourly);
  assert.deepEqual([await world.state(run(), MINUTE), world.attempts.length], ["waiting", 3]);
});

test("a canceled run undoes the step, and the undo has 20 attempts and no time limit", async () => {
  let undos = 0;
  const undo = () => (undos++, down());
  await using world = await shop(down, { ...LIMIT, retryAfter: () => 20_000, undo });
  await world.run.cancel();
  assert.deepEqual([await world.state(world.run, 19 * 20_000), undos, world.attempts], ["blocked", 20, [0]]);
});

test("200 parallel steps begin and end with their limits", async () => {
  await using world = new WorkflowWorld();
  let attempts = 0;
  const { run } = await world.node(async (_, flow) => {
    const work = () => (attempts++, down());
    const steps = Array.from({ length: 200 }, (_, index) => flow.step(`step ${index}`, work, HOURLY));
    return (await Promise.allSettled(steps)).filter(({ status }) => status === "rejected").length;
  });
  await run().start();
  assert.deepEqual([await world.state(run(), 30_000), await run().result(), attempts], ["done", 200, 200]);
});

test("only a step with a time limit has a further journal entry", async () => {
  for (
    const [options, kinds] of [[LIMIT, "start,open,ok,end"], [{ retry: { attempts: 2 } }, "start,ok,end"]]
  ) {
    await using world = await shop(() => {}, options);
    assert.equal(world.journalEntries().map(({ kind }) => kind).join(), kinds);
  }
});

test("a time limit must be a positive number, and other retry policies have none", async () => {
  for (const value of [0, -1, NaN, Infinity, "30s", null]) {
    await using world = await shop(down, { retry: { for: value } });
    assert.match((await world.status(world.run)).reason, /retry.for must be a number above 0/);
  }
  assert.throws(() => retryPolicyOf(LIMIT.retry, STORED_RETRY), /Unknown option/);
});
