/** Only a deliberate error undoes a run. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { declared, Method, MuonError, Service } from "../../mod.ts";
import { DAY, MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { allow, once, table } from "../mod.ts";

const HOUR = 60 * MINUTE;
const errors = { SoldOut: { status: "resource_exhausted" } };
const users = table("users", z.object({ mail: z.string() }), { unique: ["mail"] });

function fail(status, options?) {
  throw new MuonError(status, `it is ${status}`, options);
}

/** As an engine whose server refuses the user. */
const refusedLogin = () => fail("permission_denied", { id: "muon.postgres" });

async function takeMailTwice(ctx) {
  await ctx.use(users).set("ada", { mail: "a@example.com" });
  await ctx.use(users).set("bob", { mail: "a@example.com" });
}

/** A world whose workflow charges, and then runs `rest`. `effects` has the charges, refunds and bookings. */
async function shop(rest, { options = {}, polls = false } = {}) {
  const world = new WorkflowWorld({ polls });
  const effects = [];
  const interceptors = [once({ by: () => "all" })];
  @Service("shipping")
  class Shipping {
    @Method()
    refuses() {
      fail("not_found");
    }

    @Method({ interceptors: [allow("admin")] })
    guarded() {}

    @Method()
    stores(_, ctx) {
      return takeMailTwice(ctx);
    }

    @Method({ interceptors })
    async book(how, ctx) {
      effects.push("booked");
      if (how === "refuses") fail("not_found");
      if (how === "stores") await takeMailTwice(ctx);
      if (how === "calls") await ctx.client("shipping").refuses();
      throw new Error("The database has closed the connection");
    }

    @Method()
    booksInside(key, ctx) {
      return ctx.client("shipping").book("throws", { idempotencyKey: key });
    }
  }
  await world.serve((one) => one.handle(Shipping));
  const deploy = (rest) =>
    world.node(
      async (_, flow) => {
        await flow.step("charge", () => void effects.push("charge"), {
          undo: () => void effects.push("refund"),
        });
        return await rest(flow);
      },
      { errors, ...options },
    );
  const node = await deploy(rest);
  await node.run().start();
  return Object.assign(world, { effects, deploy, first: node, run: node.run() });
}

/** Like `shop`, for a run as 0.1.0 stored it for a service without its edition. `rest` begins after a second. */
async function shopWithFormat1(rest, how?) {
  const world = await shop((flow) => flow.sleep("a second", 1_000).then(() => rest(flow)), how);
  await world.clock.advance(0);
  world.changeRunRecord({ format: undefined, causes: undefined });
  return world;
}

const ONE_ATTEMPT = { retry: { attempts: 1 } };
const stepWith = (work, options?) => (flow) => flow.step("ship", work, options);

/**
 * Like `shop`, for a run whose journal has faults as errors of its steps, as 0.2.0 has recorded them. The method must
 * not throw within the first second. It also gets a function that sleeps.
 */
async function shopWithRecordedFaults(restIn) {
  const options = { onFault: "fail" };
  const rest = (flow) => flow.sleep("first", 1).then(() => restIn(flow, (ms) => world.sleep(ms)));
  const world = await shop(rest, { options });
  await world.clock.advance(1_000);
  await world.first.stop();
  options.onFault = "block";
  const node = await world.deploy(rest);
  return Object.assign(world, { rest, first: node, run: node.run() });
}

describe("a deliberate error fails the run:", () => {
  const cases = {
    "a MuonError of the method": () => fail("not_found"),
    "a MuonError of a step": stepWith(() => fail("aborted")),
    "a MuonError of a called service": stepWith((ctx) => ctx.client("shipping").refuses()),
    "a MuonError behind once": stepWith((ctx, { key }) =>
      ctx.client("shipping").book("refuses", { idempotencyKey: key })
    ),
    "a declared error with a status that muon would retry": stepWith(() => {
      throw declared(errors, "SoldOut");
    }),
    "the method's own error in place of a fault": (flow) =>
      stepWith(refusedLogin, ONE_ATTEMPT)(flow).catch(() => fail("failed_precondition")),
    "the errors of all steps of Promise.any": (flow) =>
      Promise.any(["a", "b"].map((name) => flow.step(name, () => fail("not_found")))),
  };
  for (const [what, rest] of Object.entries(cases)) {
    test(what, async () => {
      await using world = await shop(rest);
      assert.deepEqual([await world.state(world.run, MINUTE), world.effects.at(-1)], ["failed", "refund"]);
    });
  }
});

describe("any other error blocks the run, unless it has onFault fail or format 1:", () => {
  const cases = {
    "a refused login": stepWith(refusedLogin),
    "an error of a table": stepWith(takeMailTwice),
    "the same in a called service": stepWith((ctx) => ctx.client("shipping").stores()),
    "a guard's refusal": stepWith((ctx) => ctx.client("shipping").guarded(), { retry: { attempts: 1 } }),
    "an unknown method": stepWith((ctx) => ctx.client("shipping").missing(), { retry: { attempts: 1 } }),
    "a misspelt field": stepWith((ctx) => ctx.client("shop").orderStatus({ di: "1" }), {
      retry: { attempts: 1 },
    }),
    "a typo in a step with its own attempts": stepWith(() => undefined.mail, { retry: { attempts: 3 } }),
    "a MuonError with a status that muon retries": () => fail("unavailable"),
    "a fault among the errors of Promise.any": (flow) =>
      Promise.any([flow.step("a", () => fail("not_found")), flow.step("b", refusedLogin)]),
    "a child whose id is taken": (flow) => flow.call("again", "order", undefined, { id: "1" }),
  };
  for (const [what, rest] of Object.entries(cases)) {
    test(what, async () => {
      for (const options of [{}, { onFault: "block" }]) {
        await using world = await shop(rest, { options });
        assert.deepEqual([await world.state(world.run, 3 * HOUR), world.effects], ["blocked", ["charge"]]);
        await world.run.cancel();
        assert.deepEqual([await world.state(world.run), world.effects], ["canceled", ["charge", "refund"]]);
      }
      for (const start of [() => shopWithFormat1(rest), () => shop(rest, { options: { onFault: "fail" } })]) {
        await using world = await start();
        assert.deepEqual([await world.state(world.run, HOUR), world.effects], ["failed", [
          "charge",
          "refund",
        ]]);
      }
    });
  }
});

test("the method catches a fault only from the last of the step's own attempts", async () => {
  const catching = (options) => (flow) => stepWith(refusedLogin, options)(flow).catch(({ status }) => status);
  await using limited = await shop(catching(ONE_ATTEMPT));
  assert.equal(await limited.until(limited.run.result()), "permission_denied");
  await using world = await shop(catching());
  assert.equal(await world.state(world.run, HOUR), "blocked");
});

describe("a run with a step in finally is blocked at the failed step, and goes on when the cause is gone:", () => {
  const faults = {
    "a conflict of revisions": (ctx) => ctx.use(users).set("ada", { mail: "" }, { revision: 7 }),
    "a duplicate": takeMailTwice,
    "a refused login": refusedLogin,
    "a guard's refusal": (ctx) => ctx.client("shipping").guarded(),
    "a table's error in a called service": (ctx) => ctx.client("shipping").stores(),
    "an outage": () => fail("unavailable"),
  };
  for (const [what, fault] of Object.entries(faults)) {
    test(what, async () => {
      let [isFixed, audits] = [false, 0];
      await using world = await shop(async (flow) => {
        try {
          await flow.step("ship", (ctx) => isFixed || fault(ctx));
        } finally {
          await flow.step("audit", () => void audits++);
        }
      });
      assert.deepEqual([await world.state(world.run, 3 * HOUR), audits], ["blocked", 0]);
      isFixed = true;
      await world.run.resume();
      assert.deepEqual([await world.state(world.run, 1_000), audits, world.effects], ["done", 1, ["charge"]]);
    });
  }
});

test("the step runs again by itself, with its key and ever longer pauses, and the journal does not fill up", async () => {
  const attempts = [];
  let isRefused = true;
  await using world = await shop(
    stepWith((_, attempt) => attempts.push(attempt) && isRefused && refusedLogin()),
  );
  const { state, open, reason } = await world.status(world.run, 8 * MINUTE);
  assert.deepEqual([state, open.map(({ name }) => name)], ["blocked", ["ship"]]);
  assert.match(reason, /^An attempt of the step "ship" has failed: \[permission_denied\]/);
  assert.deepEqual(attempts.map(({ attempt }) => attempt), [1, 2, 3, 4]);
  assert.deepEqual(world.journalEntries().map(({ kind }) => kind), [
    "start",
    "ok",
    "retry",
    "retry",
    "retry",
    "retry",
  ]);
  isRefused = false;
  assert.deepEqual([await world.state(world.run, HOUR), world.effects], ["done", ["charge"]]);
  assert.equal(new Set(attempts.map(({ key }) => key)).size, 1);
  assert.deepEqual([world.logged(/run blocked/).length, world.runRecord().rewrites], [4, undefined]);
});

test("a step gets more than its own attempts only from resume", async () => {
  for (const work of [() => undefined.mail, refusedLogin]) {
    let attempts = 0;
    await using world = await shop(stepWith(() => ++attempts && work(), { retry: { attempts: 3 } }));
    const { state, reason } = await world.status(world.run, 2 * DAY);
    assert.deepEqual([state, attempts], ["blocked", 3]);
    assert.match(reason, /^Only resume repeats the step "ship": /);
    await world.run.resume();
    assert.deepEqual([await world.state(world.run, 2 * DAY), attempts], ["blocked", 4]);
    await world.first.stop();
    const { run } = await world.deploy(stepWith(() => "shipped", { retry: { attempts: 3 } }));
    await run().resume();
    assert.deepEqual([await world.until(run().result()), world.effects], ["shipped", ["charge"]]);
  }
});

describe("a call that may have taken effect is not repeated when once has forgotten its key:", () => {
  const book = (how) => (ctx, { key }) => ctx.client("shipping").book(how, { idempotencyKey: key });
  const cases = {
    "the handler has thrown a plain error": stepWith(book("throws")),
    "a table has refused the handler": stepWith(book("stores")),
    "a call of the handler has failed": stepWith(book("calls")),
    "the call is made by a called service": stepWith((ctx, { key }) =>
      ctx.client("shipping").booksInside(key)
    ),
    "the step has wrapped the error": stepWith((...args) =>
      book("throws")(...args).catch((cause) => Promise.reject(new Error("Cannot ship", { cause })))
    ),
    "another step has failed first": (flow) =>
      Promise.all([flow.step("a", refusedLogin), stepWith(book("calls"))(flow)]),
    "another step fails at the same time": (flow) =>
      Promise.all([flow.step("a", refusedLogin), stepWith(book("stores"))(flow)]),
  };
  for (const [what, rest] of Object.entries(cases)) {
    test(what, async () => {
      await using world = await shop(rest);
      const { state, reason } = await world.status(world.run, 3 * DAY);
      assert.deepEqual([state, world.effects], ["blocked", ["charge", "booked"]]);
      if (what !== "another step has failed first") {
        assert.match(reason, /^Only resume repeats the step "ship"/);
      }
    });
  }
});

test("a bug after a call to a method with once does not run that method again, however long the bug lasts", async () => {
  let typo = "reciept";
  await using world = await shop(
    stepWith(async (ctx, { key }) => (await ctx.client("pay").charge(1, { idempotencyKey: key }))[typo].id),
  );
  @Service("pay")
  class Pay {
    @Method({ interceptors: [once({ by: () => "all" })] })
    charge() {
      return { receipt: { id: world.effects.push("paid") } };
    }
  }
  await world.serve((one) => one.handle(Pay));
  assert.equal(await world.state(world.run, 3 * DAY), "blocked");
  typo = "receipt";
  assert.deepEqual([await world.state(world.run, 2 * HOUR), world.effects], ["done", ["charge", "paid"]]);
});

describe("steps that fail side by side", () => {
  const NAMES = Array.from({ length: 150 }, (_, index) => `ship ${index}`);

  /** Each step fails in a commit of its own. */
  async function failingShop() {
    const state = { isFixed: false, attempts: 0 };
    const world = await shop((flow) =>
      Promise.all(NAMES.map((name, index) =>
        flow.step(name, async () => {
          state.attempts++;
          await Promise.resolve();
          await world.sleep(index + 1);
          if (!state.isFixed) refusedLogin();
        })
      ))
    );
    return Object.assign(world, { steps: state });
  }

  test("all run again at one resume", async () => {
    await using world = await failingShop();
    assert.equal(await world.state(world.run, 1_000), "blocked");
    world.steps.isFixed = true;
    await world.run.resume();
    assert.deepEqual([await world.state(world.run, 1_000), world.steps.attempts], ["done", 300]);
  });

  test("one that has used its attempts still waits for resume if the node dies while it takes their errors back", async () => {
    const optionsOf = (index) => index === 3 ? { retry: { attempts: 1 } } : {};
    const attempts = NAMES.map(() => 0);
    await using world = await shopWithRecordedFaults(async (flow, sleep) => {
      const ship = async (index) => (attempts[index]++, await sleep(index + 1), refusedLogin());
      const steps = NAMES.map((name, index) => flow.step(name, () => ship(index), optionsOf(index)));
      await Promise.allSettled([...steps, flow.sleep("a while", 1_500)]);
      await Promise.any(steps);
    });
    let rewrites = 0;
    world.first.around = (perform, { steps = [] }) => {
      const isRewrite = steps.some(({ key, value, revision }) =>
        key.includes("/log/") && value && revision !== 0
      );
      if (isRewrite && ++rewrites === 100) world.first.cut();
      return perform();
    };
    await world.clock.advance(1_000);
    assert.equal(rewrites, 100);
    await world.deploy(world.rest);
    await world.clock.advance(2 * MINUTE);
    assert.deepEqual([world.runRecord().state, attempts[3], attempts[4] > 1], ["blocked", 1, true]);
  });
});

test("a step runs again although other tasks have ended between its recorded error and the throw", async () => {
  let isRefused = true;
  await using world = await shopWithRecordedFaults(async (flow) => {
    const shipping = stepWith(() => isRefused && refusedLogin())(flow);
    await flow.sleep("a while", 1_500);
    await shipping;
  });
  assert.equal(await world.state(world.run, 2_000), "blocked");
  isRefused = false;
  assert.equal(await world.state(world.run, MINUTE), "done");
});

test("a method that has caught a recorded fault replays as before", async () => {
  let attempts = 0;
  await using world = await shopWithRecordedFaults(async (flow) => {
    const status = await stepWith(() => ++attempts && refusedLogin())(flow).catch(({ status }) => status);
    await flow.sleep("a while", 1_500);
    return status;
  });
  assert.deepEqual([await world.until(world.run.result()), attempts], ["permission_denied", 1]);
});

test("a node does not continue a replay that has an error which another node has taken back", async () => {
  let isRefused = true;
  const rest = async (flow) => {
    const shipping = stepWith(() => isRefused && refusedLogin(), ONE_ATTEMPT)(flow);
    for (let index = 0; index < 70; index++) await flow.step(`item ${index}`, () => {});
    await flow.sleep("a while", 1_000);
    await shipping;
  };
  await using world = await shop(rest, { polls: true });
  assert.equal(await world.state(world.run, 100), "waiting");
  world.first.cut();
  const other = await world.deploy(rest);
  assert.equal(await world.state(other.run(), 5_000), "blocked");
  await other.stop();
  isRefused = false;
  world.first.around = (perform) => perform();
  await world.run.resume();
  assert.equal(await world.state(world.run, 5_000), "done");
});

test("a step does not run again if the method has reacted to its error, and new code can handle that error", async () => {
  let attempts = 0;
  const reacting = (afterwards) => async (flow) => {
    try {
      await flow.step("ship", () => ++attempts && refusedLogin(), ONE_ATTEMPT);
    } catch (error) {
      await flow.step("tell the customer", () => {});
      return afterwards(error);
    }
  };
  await using world = await shop(reacting((error) => Promise.reject(error)));
  const { state, reason } = await world.status(world.run, DAY);
  assert.deepEqual([state, attempts], ["blocked", 1]);
  assert.match(reason, /^The method has gone on after the error of the step "ship" .* resume cannot repeat/);
  await world.first.stop();
  const { run } = await world.deploy(reacting(() => "told"));
  assert.deepEqual([await world.state(run(), HOUR), attempts, world.effects], ["done", 1, ["charge"]]);
});

describe("a parent", () => {
  const withChild = (work, options = {}) =>
    shop((flow) => flow.call("parcel", "pack", undefined, { id: "parcel" }), {
      options: { pack: { method: (_, flow) => flow.step("wrap", work), options } },
    });

  test("fails with the deliberate error of its child, also with that of a call", async () => {
    for (const work of [() => fail("not_found"), (ctx) => ctx.client("shipping").refuses()]) {
      await using world = await withChild(work);
      assert.deepEqual([await world.state(world.run, MINUTE), world.effects], ["failed", [
        "charge",
        "refund",
      ]]);
    }
  });

  test("waits for a child that a fault has blocked", async () => {
    await using world = await withChild(refusedLogin);
    assert.deepEqual([await world.state(world.run, HOUR), world.runRecord("parcel", "pack").state], [
      "waiting",
      "blocked",
    ]);
  });

  test("is blocked by a child that a fault has failed, and does not start that child again", async () => {
    for (const work of [refusedLogin, (ctx) => ctx.client("shipping").stores()]) {
      let attempts = 0;
      await using world = await withChild((ctx) => ++attempts && work(ctx), {
        onFault: "fail",
        retention: 5_000,
      });
      const { state, reason } = await world.status(world.run, DAY);
      assert.deepEqual([state, attempts, world.effects], ["blocked", 1, ["charge"]]);
      assert.match(reason, /^The method has not caught the error of the call "parcel"/);
    }
  });
});

test("a child that has failed is not started again together with a step", async () => {
  let attempts = 0;
  const pack = {
    method: (_, flow) => flow.step("wrap", () => ++attempts && refusedLogin()),
    options: { onFault: "fail", retention: 5_000 },
  };
  await using world = await shop(async (flow) => {
    const shipping = stepWith(refusedLogin)(flow);
    await Promise.any([shipping, flow.call("parcel", "pack")]);
  }, { options: { pack } });
  assert.deepEqual([await world.state(world.run, HOUR), attempts], ["blocked", 1]);
  assert.deepEqual(world.journalEntries().filter(({ kind }) => kind === "error").map(({ name }) => name), [
    "parcel",
  ]);
});

test("an error that the method has created blocks the run also beside the error of a step", async () => {
  await using world = await shop((flow) =>
    Promise.any([stepWith(refusedLogin)(flow), Promise.reject(new MuonError("internal", "No"))])
  );
  assert.match((await world.status(world.run, MINUTE)).reason, /^An attempt of the step "ship"/);
  await using alone = await shop(() => fail("internal"));
  assert.match(
    (await alone.status(alone.run)).reason,
    /^The method has thrown an error that is not deliberate: \[internal.* such as failed_precondition$/,
  );
});

describe("a stored run of format 1", () => {
  test("is blocked by a fault that has not reached its journal, unless the workflow has onFault", async () => {
    const outage = stepWith(() => fail("unavailable"));
    for (
      const [options, state, last] of [[{}, "blocked", "charge"], [{ onFault: "fail" }, "failed", "refund"]]
    ) {
      await using world = await shopWithFormat1(outage, { options });
      assert.deepEqual([await world.state(world.run, 3 * HOUR), world.effects.at(-1)], [state, last]);
    }
  });

  test("gets format 3 when it restarts", async () => {
    await using world = await shopWithFormat1((flow) =>
      flow.sleep("round", MINUTE).then(() => flow.restart())
    );
    await world.clock.advance(MINUTE / 2);
    assert.equal(world.runRecord().format, undefined);
    await world.clock.advance(MINUTE);
    assert.deepEqual([world.runRecord().format, world.runRecord().version], [3, 1]);
  });

  test("starts children of format 3", async () => {
    const options = { pack: { method: (_, flow) => flow.sleep("a while", HOUR) } };
    await using world = await shopWithFormat1(
      (flow) => flow.call("parcel", "pack", undefined, { id: "parcel" }),
      { options },
    );
    await world.clock.advance(MINUTE);
    assert.deepEqual([world.runRecord().format, world.runRecord("parcel", "pack").format], [undefined, 3]);
  });
});
