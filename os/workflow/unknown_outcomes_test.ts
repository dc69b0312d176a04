/** A call that may have taken effect waits for an operator, who can get its run going. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { definitionOf, Method, MuonError, Service } from "../../mod.ts";
import { DAY, MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { once } from "../mod.ts";
import { digest } from "../responses/digest.ts";
import { joinResponseMessages } from "./inspect/messages.ts";
import { decode } from "./replay/journal_entries.ts";

const HOUR = 60 * MINUTE;

/** `calls` has the calls that have reached the bank, as `[what, key]`. Those that `failing` lists throw, once for each entry. */
async function bank(method, { failing = [], options = {} } = {}) {
  const world = new WorkflowWorld();
  const calls = [];
  @Service("bank")
  class Bank {
    @Method({ interceptors: [once({ by: () => "shop" })] })
    book({ what, key }) {
      calls.push([what, key]);
      if (!failing.includes(what)) return;
      failing.splice(failing.indexOf(what), 1);
      throw new Error("The connection has broken");
    }
  }
  await world.serve((one) => one.handle(Bank));
  const node = await world.node((_, flow) => method(flow), options);
  await node.run().start();
  const ask = async (request) => {
    const inspector = await definitionOf(node.Shop).jobs[0].workflow.inspect(node.service, "shop");
    return await joinResponseMessages(inspector.respond(request));
  };
  return Object.assign(world, {
    calls,
    ask,
    first: node,
    run: node.run(),
    booked: () => calls.map(([what]) => what),
    declareNoEffect: () => ask({ action: "resume", id: "1", noEffect: true }),
  });
}

const book = (what) => (ctx, { key }) => ctx.client("bank").book({ what, key }, { idempotencyKey: key });
const refund = (ctx, _, { key, stepKey }) =>
  ctx.client("bank").book({ what: "refund", key: stepKey }, { idempotencyKey: key });
const charge = (flow) => flow.step("charge", book("charge"), { undo: refund });
const withBackup = (work, options?) => (flow) =>
  flow.step("first", work, options).catch(() => flow.step("backup", book("backup")));

async function chargeAndFail(flow) {
  await charge(flow);
  throw new MuonError("failed_precondition", "Sold out");
}

test("no catch gets an unknown outcome, however often the run is resumed", async () => {
  for (const options of [{}, { retry: { attempts: 3 } }]) {
    await using world = await bank(withBackup(book("first"), options), { failing: ["first"] });
    for (let resumes = 0; resumes < 3; resumes++) {
      const { state, reason } = await world.status(world.run, 2 * HOUR);
      assert.deepEqual([state, world.booked(), world.runRecord().due], ["blocked", ["first"], undefined]);
      assert.match(reason, /^Only resume repeats the step "first": .* --no_effect$/);
      await world.run.resume();
    }
  }
});

test("a catch still gets the last of a step's own attempts, the step's own verdict, and all with onFault fail", async () => {
  const verdict = (...args) =>
    book("first")(...args).catch((cause) => {
      throw cause.status === "aborted"
        ? new MuonError("not_found", "The bank has no charge", { cause })
        : cause;
    });
  for (
    const [method, how] of [
      [withBackup(book("first"), { retry: { attempts: 2 } })],
      [withBackup(verdict)],
      [withBackup(book("first")), { options: { onFault: "fail" } }],
    ]
  ) {
    await using world = await bank(method, { failing: ["first"], ...how });
    assert.deepEqual([await world.state(world.run, HOUR), world.booked()], ["done", ["first", "backup"]]);
  }
});

test("with noEffect, the call runs again, and the undo gets the key that has taken effect", async () => {
  await using world = await bank(chargeAndFail, { failing: ["charge", "charge"] });
  for (let round = 0; round < 2; round++) {
    assert.equal(await world.state(world.run, HOUR), "blocked");
    await world.declareNoEffect();
  }
  const { state, version } = await world.status(world.run, HOUR);
  assert.deepEqual([state, version, world.booked()], ["failed", 1, ["charge", "charge", "charge", "refund"]]);
  const keys = world.calls.map(([, key]) => key);
  assert.deepEqual(world.runRecord().newKeys, { "step charge": 2 });
  assert.deepEqual([new Set(keys).size, keys[3]], [3, keys[2]]);
});

test("an undo gets a new key, too, and keeps the key of its step", async () => {
  await using world = await bank(chargeAndFail, { failing: ["refund"] });
  assert.match(
    (await world.status(world.run, DAY)).reason,
    /^The last attempt of the undo .* --no_effect$/,
  );
  await world.declareNoEffect();
  const { state, version } = await world.status(world.run, HOUR);
  assert.deepEqual([state, version, world.booked()], ["failed", 1, ["charge", "refund", "refund"]]);
  assert.equal(new Set(world.calls.map(([, key]) => key)).size, 1);
});

test("only the step that the reason names gets a new key", async () => {
  await using world = await bank(
    (flow) => Promise.all(["a", "b"].map((name) => flow.step(name, book(name), { retry: { backoff: 0 } }))),
    { failing: ["a", "b"] },
  );
  await world.clock.advance(HOUR);
  for (const count of [3, 4]) {
    const [, name] = /the step "(.)"/.exec((await world.status(world.run)).reason);
    await world.declareNoEffect();
    await world.clock.advance(HOUR);
    assert.deepEqual([world.calls.length, world.booked().at(-1)], [count, name]);
  }
  assert.equal(await world.state(world.run), "done");
});

const PARALLEL_RETRIES = {
  "at the same time": [{ backoff: 0 }, { backoff: 0 }],
  "before the other's next attempt": [{ backoff: 0 }, { backoff: DAY, maxBackoff: DAY }],
  "in their last attempts": [{ attempts: 2, backoff: 0 }, { attempts: 2, backoff: 0 }],
  "beside a step without a second attempt": [{ attempts: 2, backoff: 0 }, { attempts: 1 }],
};
for (const [when, retries] of Object.entries(PARALLEL_RETRIES)) {
  test(`the reason names each step that may have taken effect, ${when}`, async () => {
    const steps = (flow) =>
      ["a", "b", "done"].map((name, n) => flow.step(name, book(name), { retry: retries[n] }));
    await using world = await bank((flow) => Promise.all(steps(flow)), { failing: ["a", "b"] });
    const { reason } = await world.status(world.run, HOUR);
    const [, other, covered] =
      /old keys: the step "(.)"\. Only the step "(.)" can get a new key/.exec(reason) ?? [];
    assert.deepEqual([other, covered].sort(), ["a", "b"], reason);
    await world.declareNoEffect();
    assert.deepEqual(world.runRecord().newKeys, { [`step ${covered}`]: 1 });
  });
}

test("a step keeps its new key when a later step and an undo get theirs", async () => {
  await using world = await bank(async (flow) => {
    await charge(flow);
    await flow.step("tip", book("tip"), { undo: refund });
    throw new MuonError("failed_precondition", "Sold out");
  }, { failing: ["charge", "tip", "refund"] });
  for (let round = 0; round < 3; round++) {
    assert.equal(await world.state(world.run, DAY), "blocked");
    await world.declareNoEffect();
  }
  assert.equal(await world.state(world.run, HOUR), "failed");
  const [, [, chargeKey], , [, tipKey], ...refunds] = world.calls;
  assert.deepEqual(refunds, [["refund", tipKey], ["refund", tipKey], ["refund", chargeKey]]);
});

test("a run that does not wait for an operator refuses noEffect", async () => {
  const outage = () => Promise.reject(new Error("The provider is away"));
  for (
    const [state, method] of [
      ["blocked", (flow) => flow.step("charge", outage)],
      ["waiting", (flow) => flow.sleep("long", 9 * DAY)],
      ["done", charge],
      ["failed", (flow) => flow.step("charge", () => Promise.reject(new MuonError("not_found", "No card")))],
    ]
  ) {
    await using world = await bank(method, { options: { retention: Infinity } });
    assert.equal(await world.state(world.run, DAY), state);
    await assert.rejects(world.declareNoEffect(), { status: "failed_precondition" });
    assert.equal(world.runRecord().newKeys, undefined);
  }
});

test("a run that waits for a lost child refuses noEffect, and a step keeps its key until it gets a new one", async () => {
  const options = { pack: { method: (_, flow) => charge(flow) } };
  await using world = await bank((flow) => flow.call("parcel", "pack", undefined, { id: "parcel" }), {
    failing: ["charge"],
    options,
  });
  await world.clock.advance(HOUR);
  const [{ seed }] = decode(world.memory.list("muon.flow/log/shop/pack/parcel/")[0].value);
  assert.equal(world.calls[0][1], digest("shop", "pack", "parcel", seed, "step", "charge"));
  await world.first.remove("parcel", "pack");
  assert.equal(await world.state(world.run, HOUR), "blocked");
  await assert.rejects(world.declareNoEffect(), { status: "failed_precondition" });
});

test("only an operator's resume takes noEffect", async () => {
  await using world = await bank(charge, { failing: ["charge"] });
  await world.clock.advance(HOUR);
  await assert.rejects(world.ask({ action: "cancel", id: "1", noEffect: true }), {
    status: "invalid_argument",
  });
  await assert.rejects(world.run.resume({ noEffect: "no" }), TypeError);
  await world.first.mesh.client("shop").orderResume({ id: "1", noEffect: true }).catch(() => {});
  await world.run.resume({ noEffect: false });
  assert.deepEqual([await world.state(world.run, HOUR), world.booked()], ["blocked", ["charge"]]);
});

test("a repeated request for selected runs renews no key twice", async () => {
  await using world = await bank(charge, { failing: ["charge", "charge"] });
  await world.clock.advance(HOUR);
  const { runs } = await world.ask({ action: "select", for: "resume" });
  for (const outcome of [{ done: 1, skipped: 0 }, { done: 0, skipped: 1 }]) {
    assert.deepEqual(await world.ask({ action: "resume", runs, noEffect: true }), {
      ...outcome,
      refused: [],
    });
    assert.deepEqual([await world.state(world.run, HOUR), world.calls.length], ["blocked", 2]);
  }
});

test("an undo outlasts an outage, with one attempt each hour and the same key", async () => {
  for (const options of [{}, { retry: { attempts: 1 } }]) {
    const keys = [];
    let isAway = true;
    const undo = (_, __, { key }) =>
      keys.push(key) && isAway && Promise.reject(new Error("The bank is away"));
    await using world = await bank(async (flow) => {
      await flow.step("charge", () => {}, { ...options, undo });
      throw new MuonError("failed_precondition", "Sold out");
    });
    assert.match(
      (await world.status(world.run, DAY)).reason,
      /^An attempt of the undo of "charge" has failed/,
    );
    const before = keys.length;
    await world.clock.advance(DAY);
    assert.equal(keys.length - before, 24);
    isAway = false;
    const { state, reason } = await world.status(world.run, HOUR);
    assert.deepEqual([state, new Set(keys).size], ["failed", 1]);
    assert.match(reason, /Sold out/);
  }
});

test("an undo waits for resume after its own attempts, a permanent error, a wrapped unknown outcome, or without block", async () => {
  const away = () => Promise.reject(new Error("The bank is away"));
  const wrapped = (...args) =>
    refund(...args).catch((cause) => Promise.reject(new Error("No refund", { cause })));
  for (
    const [options, how] of [
      [{ undo: away, retry: { attempts: 20 } }],
      [{ undo: () => Promise.reject(new MuonError("not_found", "No such charge")) }],
      [{ undo: wrapped }, { failing: ["refund"] }],
      [{ undo: away }, { options: { onFault: "fail" } }],
    ]
  ) {
    await using world = await bank(async (flow) => {
      await flow.step("charge", () => {}, options);
      throw new MuonError("failed_precondition", "Sold out");
    }, how);
    assert.deepEqual([await world.state(world.run, DAY), world.runRecord().due], ["blocked", undefined]);
  }
});

test("a run that has undone a step is deleted only by force", async () => {
  const failing = () => Promise.reject(new MuonError("not_found", "Gone"));
  const withChild = (method) => ({ options: { pack: { method: (_, flow) => method(flow) } } });
  const callChild = (flow) => flow.call("parcel", "pack");
  for (
    const [method, how, expected] of [
      [chargeAndFail, {}, /has run the undo of "charge"\. .* reuseId\. .* --force$/],
      [chargeAndFail, { failing: ["refund"] }, /has run the undo of "charge"/],
      [callChild, withChild(chargeAndFail), /has a child that may have undone its steps/],
      [
        (flow) => callChild(flow).catch(() => {}),
        withChild(chargeAndFail),
        /has a child that may have undone/,
      ],
      [callChild, withChild((flow) => flow.step("check", failing))],
      [(flow) => flow.step("check", failing), {}],
      [charge, {}],
    ]
  ) {
    await using world = await bank(method, how);
    await world.clock.advance(HOUR);
    if (expected !== undefined) {
      await assert.rejects(world.ask({ action: "delete", id: "1" }), {
        status: "failed_precondition",
        detail: expected,
      });
      assert.equal(world.runRecord().deleting, undefined);
    }
    await world.ask({ action: "delete", id: "1", force: expected !== undefined });
    assert.equal(world.runRecord(), undefined);
  }
});

test("so is a run that has replaced such a run, and an old run with a failed child", async () => {
  let inStock = false;
  await using world = await bank((flow) => inStock ? charge(flow) : chargeAndFail(flow), {
    options: { reuseId: true },
  });
  await world.clock.advance(HOUR);
  inStock = true;
  await world.run.start();
  assert.equal(await world.state(world.run, HOUR), "done");
  await assert.rejects(world.first.remove("1"), { detail: /has replaced a run that has undone a step/ });
  await assert.rejects(world.ask({ action: "resume", id: "1", force: true }), {
    detail: "Only cancel and delete take force",
  });

  const pack = { method: () => Promise.reject(new MuonError("not_found", "Gone")) };
  await using old = await bank((flow) => flow.call("parcel", "pack"), { options: { pack } });
  await old.clock.advance(HOUR);
  old.changeRunRecord({ format: 2 });
  await assert.rejects(old.first.remove("1"), { detail: /has a child that may have undone/ });
});

/** Books, and fails afterwards in its first attempts. */
const bookAndFail = (failures) => async (ctx, attempt) => {
  await book("charge")(attempt.attempt === 1 ? ctx.detach() : ctx, attempt);
  if (attempt.attempt <= failures) throw new Error("The receipt cannot be sent");
};

test("once remembers the call of a step whose attempts are days or months apart", async () => {
  for (
    const options of [
      { retry: { attempts: 3, backoff: 3 * DAY, maxBackoff: 3 * DAY } },
      { retry: { attempts: 3, backoff: 90 * DAY, maxBackoff: 90 * DAY } },
      { retryAfter: () => 20 * DAY },
    ]
  ) {
    await using world = await bank((flow) => flow.step("charge", bookAndFail(2), options), {
      options: { retention: 5_000 },
    });
    await world.clock.advance(200 * DAY);
    assert.deepEqual([world.runRecord(), world.booked()], [undefined, ["charge"]]);
    await world.clock.advance(100 * DAY);
    assert.deepEqual(world.memory.list("muon.once/"), []);
  }
});

test("once remembers the call of a failed run for its retention, whoever else repeats it", async () => {
  let isFixed = false;
  await using world = await bank((flow) =>
    flow.step("charge", async (ctx, attempt) => {
      await book("charge")(ctx, attempt);
      if (!isFixed) throw new MuonError("not_found", "No such address");
    }), { options: { retention: 90 * DAY } });
  await world.clock.advance(HOUR);
  await book("charge")(world.first.mesh, { key: world.calls[0][1] });
  await world.clock.advance(89 * DAY);
  isFixed = true;
  await world.first.retry("1");
  assert.deepEqual([await world.state(world.run, HOUR), world.booked()], ["done", ["charge"]]);
});

test("an attempt that comes after once has forgotten its call waits for an operator", async () => {
  await using world = await bank((flow) =>
    flow.step("charge", bookAndFail(1), { retryAfter: () => 40 * DAY })
  );
  const { state, reason } = await world.status(world.run, 41 * DAY);
  assert.deepEqual([state, world.booked()], ["blocked", ["charge"]]);
  assert.match(reason, /^Only resume repeats .* the key has expired.* --no_effect$/);
  await world.declareNoEffect();
  assert.deepEqual([await world.state(world.run, HOUR), world.booked()], ["done", ["charge", "charge"]]);
});

test("so does an undo, but not a late attempt that makes the first call of its step", async () => {
  const retryAfter = () => 40 * DAY;
  const late = (ctx, attempt) =>
    attempt.attempt === 1 ? Promise.reject(new Error("Not yet")) : book("late")(ctx, attempt);
  await using world = await bank(async (flow) => {
    await flow.step("late", late, { retryAfter, undo: (ctx, _, attempt) => bookAndFail(1)(ctx, attempt) });
    throw new MuonError("failed_precondition", "Sold out");
  });
  const { reason } = await world.status(world.run, 81 * DAY);
  assert.deepEqual(world.booked(), ["late", "charge"]);
  assert.match(reason, /the undo of "late" .* the key has expired/);
});

test("a group of failed runs says whether all have undone a step, and a declared error is no fault", async () => {
  const errors = { SoldOut: { status: "resource_exhausted" } };
  await using world = await bank(async (flow) => {
    if (flow.id === "1") await charge(flow);
    throw flow.error("SoldOut");
  }, { options: { errors } });
  const groups = async () => {
    await world.clock.advance(MINUTE);
    return (await world.ask({ action: "failures" })).groups.map((
      { hasUndone, isFault },
    ) => [hasUndone, isFault]);
  };
  assert.deepEqual(await groups(), [[true, false]]);
  await world.first.run("2").start();
  assert.deepEqual(await groups(), [[undefined, false]]);
});

test("a parent counts as undone if its retry would be refused for a child", async () => {
  const options = {
    pack: {
      method: (input, flow) => input ? charge(flow).then(() => flow.sleep("long", DAY)) : chargeAndFail(flow),
    },
  };
  const fail = () => Promise.reject(new MuonError("not_found", "No"));
  for (
    const [method, expected] of [
      [(flow) => flow.call("parcel", "pack"), true],
      [
        (flow) => Promise.all([flow.call("parcel", "pack", true), flow.sleep("a while", MINUTE).then(fail)]),
        true,
      ],
      [(flow) => flow.call("parcel", "pack").catch(() => flow.step("other", fail)), undefined],
    ]
  ) {
    await using world = await bank(method, { options });
    assert.deepEqual([await world.state(world.run, HOUR), world.runRecord().hasUndone], ["failed", expected]);
    assert.equal(await world.first.retry("1").catch(() => true), expected);
  }
});

test("runs that have ended do not wait for a higher version", async () => {
  await using world = await bank((flow) => flow.sleep("a while", flow.id === "1" ? 0 : DAY), {
    options: { version: 2 },
  });
  await world.first.run("2").start();
  await world.clock.advance(MINUTE);
  await world.first.stop();
  const { Shop, service } = await world.node(() => {});
  const inspector = await definitionOf(Shop).jobs[0].workflow.inspect(service, "shop");
  assert.equal((await joinResponseMessages(inspector.respond({ action: "summary" }))).newer, 1);
});
