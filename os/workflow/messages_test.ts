/** What a workflow tells its author: in the log, in errors, and in a test. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { decodeError } from "./replay/journal_entries.ts";
import { z } from "zod";
import { MuonError } from "../../mod.ts";
import { MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";

const signals = { go: z.number(), stop: z.void() };
const ONCE = { retry: { attempts: 1 } };
const fieldsOf = (world, pattern) => world.logged(pattern).map((line) => JSON.parse(line));

test("flow.log writes each line once, although the method is replayed on other nodes", async () => {
  await using world = new WorkflowWorld();
  let calls = 0;
  const method = async (_, flow) => {
    calls++;
    const log = flow.log.with({ tenant: "t" });
    for (const n of [1, 2, 3]) {
      log.info("passed", { n });
      await flow.sleep(`${n}`, MINUTE);
    }
    flow.log.error("passed", { n: 4 });
  };
  let node = await world.node(method);
  await node.run().start();
  for (let n = 0; n < 3; n++) {
    await world.clock.advance(0);
    await node.stop();
    node = await world.node(method);
    await world.clock.advance(MINUTE);
  }
  assert.deepEqual(fieldsOf(world, /passed/).map(({ n, run, tenant }) => [n, run, tenant]), [
    [1, "1", "t"],
    [2, "1", "t"],
    [3, "1", "t"],
    [4, "1", undefined],
  ]);
  assert.equal(calls, 4);
});

describe("result() of a blocked run", () => {
  const broken = () => assert.fail("a typo");

  test("says why in a test and at its timeout, but not after a resume", async (t) => {
    const { mock } = t.mock.method(console, "warn", () => {});
    await using world = new WorkflowWorld();
    let isFixed = false;
    const { run } = await world.node(() => isFixed || broken());
    await run().start();
    await assert.rejects(
      world.until(run().result({ timeout: 1_000 })),
      /not ended in time. It is blocked: .*a typo/,
    );
    assert.match(mock.calls[0].arguments[0], /waits for the run "1", which is blocked.*a typo/);
    mock.resetCalls();
    isFixed = true;
    await run().resume();
    assert.deepEqual([await run().result(), mock.callCount()], [true, 0]);
  });

  for (const expose of ["result", "status"]) {
    test(`keeps the reason inside if the workflow exposes ${expose}`, async (t) => {
      t.mock.method(console, "warn", () => {});
      await using world = new WorkflowWorld();
      const { run } = await world.node(broken, { perAccount: false, expose: [expose] });
      await run().start();
      const detail = "The run has not ended in time. It is blocked";
      await assert.rejects(world.until(run().result({ timeout: 1_000 })), { detail });
    });
  }
});

describe("retryAfter", () => {
  async function pausesWith(retryAfter) {
    await using world = new WorkflowWorld();
    const times = [];
    const work = () => {
      if (times.push(world.clock.wall()) < 2) throw Object.assign(new Error("busy"), { seconds: 90 });
    };
    const { run } = await world.node((_, flow) => flow.step("call", work, { retryAfter }));
    await run().start();
    assert.equal(await world.state(run(), 2 * MINUTE), "done");
    return { pause: times[1] - times[0], warnings: world.logged(/retryAfter has failed/).length };
  }

  test("chooses the pause from what the step has thrown", async () => {
    assert.deepEqual(await pausesWith((error) => error.seconds * 1_000), { pause: 90_000, warnings: 0 });
    assert.deepEqual(await pausesWith(() => -5), { pause: 0, warnings: 0 });
  });

  test("leaves the usual pause if it returns nothing, returns no number, or throws", async () => {
    for (
      const [retryAfter, expected] of [[() => {}, 0], [() => NaN, 1], [() => "5", 1], [
        () => assert.fail(),
        1,
      ]]
    ) {
      const { pause, warnings } = await pausesWith(retryAfter);
      assert.deepEqual([pause >= 500 && pause <= 1_000, warnings], [true, expected]);
    }
  });
});

describe("the error of a step", () => {
  async function failureWith(thrown) {
    await using world = new WorkflowWorld();
    const { run } = await world.node((_, flow) => flow.step("call", () => Promise.reject(thrown), ONCE), {
      onFault: "fail",
    });
    await run().start();
    await world.clock.advance(0);
    return { line: fieldsOf(world, /step failed/)[0], fact: world.journalEntries()[1], lines: world.lines };
  }

  test("is readable if it is a plain object, without its secrets, and the log says what the method gets", async () => {
    const { line, fact } = await failureWith({ code: "card_declined", password: "hunter2" });
    assert.equal(fact.reason, '{"code":"card_declined","password":"[redacted]"}');
    assert.match(line.hint, /throw a declared error/);
  });

  test("has no value of a query or a statement in its reason and in the log, but keeps them for the method", async () => {
    for (const text of ["request to https://a.example/?key=X", "Failed query: select $1\nparams: X"]) {
      const message = text.replace("X", "hunter2");
      const { fact, lines } = await failureWith(new Error(message));
      assert.match(fact.reason, /(key=|params )\[redacted\]$/);
      assert.doesNotMatch(lines.join(), /hunter2/);
      assert.equal(decodeError(fact.value).detail, message);
    }
  });

  test("keeps its plain words for the caller", async () => {
    const { fact } = await failureWith(new MuonError("aborted", "no Basic subscription for Bearer k3Jd9xQ2"));
    assert.equal(decodeError(fact.value).detail, "no Basic subscription for Bearer [redacted]");
  });

  test("gets the same hint if it is a subclass of MuonError, and none otherwise", async () => {
    class Declined extends MuonError {}
    const hints = [];
    for (
      const error of [new Declined("aborted", "no"), new MuonError("aborted", "no"), new Error("no"), "no"]
    ) {
      hints.push("hint" in (await failureWith(error)).line);
    }
    assert.deepEqual(hints, [true, false, false, false]);
  });

  test("is cut in the log if it is very long", async () => {
    const long = "x ".repeat(100_000);
    for (const error of [new Error(long), new Error("short", { cause: new Error(long) }), { body: long }]) {
      const { lines } = await failureWith(error);
      assert.ok(Math.max(...lines.map(({ length }) => length)) < 20_000);
    }
  });
});

test("a run with 1,000 unread signals still takes the signal that it waits for", async () => {
  await using world = new WorkflowWorld();
  const { run } = await world.node((_, flow) => flow.wait("end", "stop"), { signals });
  await run().start();
  await world.clock.advance(0);
  world.changeRunRecord({
    inbox: Array.from({ length: 1_000 }, (_, n) => ({ signal: "go", digest: `${n}`, time: 0 })),
  });
  await assert.rejects(run().send("go", 1), { status: "resource_exhausted" });
  await run().send("stop");
  assert.equal(await world.state(run()), "done");
});
