/** Limits whose numbers are functions, so that they differ by key. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { createService, Method, Service, SILENT, Subscribe } from "../../mod.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../testing.ts";
import { limit } from "../mod.ts";
import { limitNumbersOf } from "./numbers.ts";

const input = z.object({ customer: z.string() });
const by = (_, { customer }) => customer;

async function start(served) {
  const clock = new VirtualClock();
  const system = createVirtualSystem({ clock });
  const service = createService({ ...inMemory({ isolated: true }), system, log: SILENT }).handle(served);
  await service.start();
  return { clock, service, [Symbol.asyncDispose]: () => service.stop() };
}

function smsWith(options, handle = () => {}) {
  @Service("sms")
  class Sms {
    @Method({ input, interceptors: [limit({ by, ...options })] })
    send() {
      return handle();
    }
  }
  return start(Sms);
}

/** Sends up to 20 calls in a row, and returns how many were admitted. */
async function admitted(service, customer) {
  for (let count = 0; count < 20; count++) {
    const status = await service.client("sms").send({ customer }).then(() => "ok", ({ status }) => status);
    if (status === "ok") continue;
    assert.equal(status, "resource_exhausted");
    return count;
  }
  return 20;
}

for (const shared of [false, true]) {
  const kind = shared ? "shared" : "local";

  test(`each key of a ${kind} limit has the rate of its plan, and a new plan applies at once`, async () => {
    const plans = { free: "2/h", pro: "5/s", large: Infinity };
    await using sms = await smsWith({ shared, rate: (_, { customer }) => Promise.resolve(plans[customer]) });
    const counts = [];
    for (const customer of ["free", "pro", "large"]) counts.push(await admitted(sms.service, customer));
    assert.deepEqual(counts, [2, 5, 20]);

    plans.free = "5/s";
    assert.equal(await admitted(sms.service, "free"), 0, "a new plan gives no new burst");
    await sms.clock.advance(1_000);
    assert.equal(await admitted(sms.service, "free"), 5);
  });

  test(`the burst of a ${kind} limit may differ by key`, async () => {
    await using sms = await smsWith({ shared, rate: "1/h", burst: (_, { customer }) => customer.length });
    assert.deepEqual([await admitted(sms.service, "ada"), await admitted(sms.service, "grace")], [3, 5]);
  });

  for (const wrong of [undefined, 0, "5 a day"]) {
    test(`a ${kind} limit admits nothing while its function returns ${wrong}`, async () => {
      let handled = 0;
      await using sms = await smsWith({ shared, rate: () => wrong }, () => void handled++);
      await assert.rejects(sms.service.client("sms").send({ customer: "ada" }), { status: "internal" });
      assert.equal(handled, 0);
    });
  }

  test(`an invalid input that fails the function of a ${kind} limit gets the schema's error`, async () => {
    await using sms = await smsWith({ shared, rate: (_, { customer }) => customer.length });
    await assert.rejects(sms.service.client("sms").send({}), { status: "invalid_argument" });
  });
}

test("the error for a function's wrong number names the value, and what to return", async () => {
  for (const wrong of [undefined, 0]) {
    const find = limitNumbersOf({ rate: () => wrong });
    const message = new RegExp(`current value is ${wrong}\\. Return Infinity for no limit, or throw`);
    await assert.rejects(find({ context: {} }), { name: "RangeError", message });
  }
});

test("the numbers beside a function are checked at once", () => {
  assert.throws(() => limit({ rate: () => 1, burst: 0 }), /burst must be at least 1/);
  assert.throws(() => limit({ concurrency: () => 1, burst: 2, shared: true }), /rate must be above 0/);
});

test("the concurrency may differ by key, and undefined is not unlimited", async () => {
  const [slots, release] = [{ ada: 1, bob: 3 }, Promise.withResolvers()];
  let running = 0;
  await using sms = await smsWith({ shared: true, concurrency: (_, { customer }) => slots[customer] }, () => {
    running++;
    return release.promise;
  });
  const calls = ["ada", "ada", "bob", "bob", "bob", "bob", "eve"].map((customer) =>
    sms.service.client("sms").send({ customer }).then(() => "ok", ({ status }) => status)
  );
  await sms.clock.advance(100);
  assert.equal(running, 4);
  release.resolve();
  assert.equal((await Promise.all(calls)).at(-1), "internal");
});

test("events that wait under a low plan are handled soon after the plan is raised", async () => {
  const plans = { ada: "1/h", bob: "100/s" };
  const handled = { ada: 0, bob: 0 };
  @Service("hooks")
  class Hooks {
    @Subscribe("due", {
      input,
      queue: "hooks",
      interceptors: [limit({ by, shared: true, rate: (_, { customer }) => plans[customer] })],
    })
    send({ customer }) {
      handled[customer]++;
    }
  }
  await using hooks = await start(Hooks);
  for (let n = 0; n < 10; n++) {
    for (const customer of ["ada", "bob"]) await hooks.service.publish("due", { customer });
  }
  await hooks.clock.advance(60_000);
  assert.deepEqual(handled, { ada: 1, bob: 10 });
  plans.ada = "100/s";
  await hooks.clock.advance(60_000);
  assert.deepEqual(handled, { ada: 10, bob: 10 });
});
