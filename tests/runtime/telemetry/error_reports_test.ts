/** The options `onError` and `withScope` of a process. platforms/sentry_long_test.ts uses them with Sentry. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import * as z from "zod";
import { connect, createService, Method, MuonError, Service, SILENT } from "../../../mod.ts";
import { ErrorReports } from "../../../runtime/base/log/error_reports.ts";
import { lineLogger, LOG_LEVELS, writes } from "../../../runtime/base/log/log.ts";
import { inMemory, VirtualClock } from "../../../testing.ts";
import { runningSystem } from "../../support/running_clock.ts";
import { failEverywhere, USERS_BY_ERROR } from "../../fixtures/failing_handlers.ts";
import { Workflow, workflows } from "../../../os/mod.ts";

@Service("shop")
class Shop {
  calls = 0;

  @Method()
  count() {
    return ++this.calls;
  }

  @Method()
  fail(status) {
    throw new MuonError(status, status);
  }

  @Method()
  note(_input, ctx) {
    ctx.log.debug("hidden");
    ctx.log.info("noted", { error: new Error("harmless") });
    ctx.log.warn("slow");
    ctx.log.with({ token: "secret" }).error("out of stock", { sku: "tea" });
  }
}

async function started(options) {
  const [lines, reports] = [[], []];
  const service = createService({
    ...inMemory({ isolated: true }),
    log: lineLogger((line) => lines.push(line)),
    logLevel: "info",
    onError: (error, fields) => reports.push({ error, ...fields }),
    ...options,
  }).handle(Shop);
  await service.start();
  const logged = (pattern) => lines.filter((line) => pattern.test(line)).length;
  return {
    service,
    shop: service.client("shop"),
    reports,
    logged,
    [Symbol.asyncDispose]: () => service.stop(),
  };
}

for (const transport of ["memory", "ws", "http"]) {
  test(`each error is reported once, in the scope of its own handler, over ${transport}`, async () => {
    // As in Sentry, a scope begins as a copy of the enclosing scope, and there is a global one.
    const [scopes, global] = [new AsyncLocalStorage(), { user: "nobody" }];
    const scope = () => scopes.getStore() ?? global;
    const reports = [];
    await failEverywhere((user) => scope().user = user, {
      transport,
      withScope: (begin) => scopes.run({ ...scope() }, begin),
      onError: ({ message }) => reports.push([message, scope().user]),
    });
    assert.deepEqual(reports.sort(), Object.entries(USERS_BY_ERROR).sort());
  });
}

test("onError gets faults and logged errors without secrets, and the log stays as it is", async () => {
  await using world = await started();
  for (const status of ["not_found", "permission_denied", "data_loss"]) {
    await assert.rejects(world.shop.fail(status), { status });
  }
  await world.shop.note();
  const [fault, note, ...others] = world.reports;
  assert.deepEqual([fault.error.status, fault.level, fault.method], ["data_loss", "error", "Shop.Fail"]);
  assert.deepEqual([note.error.message, note.sku, note.token], ["out of stock", "tea", "[redacted]"]);
  assert.deepEqual(others, []);
  assert.equal(world.logged(/call failed|noted|slow|out of stock/), 6);
  assert.equal(world.logged(/hidden/), 0);
});

test("onError of a mesh gets a failed call that nobody awaits, also with a silent log", async () => {
  const reported = Promise.withResolvers();
  const memory = inMemory({ isolated: true });
  await using _ = await started(memory);
  await using mesh = await connect({ ...memory, log: SILENT, onError: reported.resolve });
  mesh.client("shop").fail("data_loss");
  assert.match(await reported.promise, /data_loss/);
});

test("an onError that fails is logged once, and changes no response", async () => {
  for (const onError of [() => assert.fail("away"), () => Promise.reject(new Error("away"))]) {
    await using world = await started({ onError });
    await assert.rejects(world.shop.fail("data_loss"), { status: "data_loss" });
    await world.service.stop();
    assert.equal(world.logged(/onError has failed/), 1);
  }
});

test("a stop waits for all reports", async () => {
  const [delays, sent] = [[50, 150], []];
  await using world = await started({ onError: async () => sent.push(await setTimeout(delays.pop())) });
  await Promise.all([world.shop.note(), world.shop.note()]);
  await world.service.stop();
  assert.equal(sent.length, 2);
  assert.equal(world.logged(/does not wait longer/), 0);
});

test("a stop gives up on a report after 10 s", async () => {
  const clock = new VirtualClock();
  const lines = [];
  const log = lineLogger((line) => lines.push(line), { time: false });
  const reports = new ErrorReports({ log, onError: () => new Promise(() => {}) }, clock);
  reports.log.error("lost");
  const stopped = reports[Symbol.asyncDispose]();
  await clock.advance(9_999);
  assert.deepEqual(lines, ["error lost\n"]);
  await clock.advance(1);
  await stopped;
  assert.match(lines[1], /does not wait longer for onError unfinished=1/);
});

test("a stop whose reports have ended leaves no timer", async () => {
  const [clock, lines] = [new VirtualClock(), []];
  const reports = new ErrorReports({ log: lineLogger((line) => lines.push(line)), onError() {} }, clock);
  reports.log.error("sent");
  await reports[Symbol.asyncDispose]();
  await clock.advance(20_000);
  assert.equal(lines.length, 1);
});

test("with a silent log, muon creates only the lines that onError may get", () => {
  const { log } = new ErrorReports({ log: SILENT, onError() {} }, new VirtualClock());
  assert.deepEqual(LOG_LEVELS.filter((level) => writes(log, level)), ["warn", "error"]);
});

const BROKEN_SCOPES = {
  "throws": () => assert.fail("broken"),
  "never begins": () => {},
  "begins late": (begin) => queueMicrotask(begin),
  "rejects": (begin) => Promise.resolve(begin()).then(() => assert.fail("broken")),
};
for (const [fault, withScope] of Object.entries(BROKEN_SCOPES)) {
  test(`a withScope that ${fault} is logged once, and each call runs once`, async () => {
    await using world = await started({ withScope });
    assert.deepEqual([await world.shop.count(), await world.shop.count()], [1, 2]);
    assert.equal(world.logged(/withScope has failed/), 1);
  });
}

test("both options must be functions", () => {
  for (const name of ["onError", "withScope"]) {
    assert.throws(() => createService({ [name]: "sentry" }), new RegExp(`"${name}" .* must be a function`));
  }
});

test("onError gets an outage, a failed run, and a rare bug within a flood", async () => {
  @Service("stock")
  class Stock {
    @Method()
    take(kind) {
      throw kind === "outage"
        ? new MuonError("unavailable", kind)
        : kind === "rare"
        ? new TypeError(kind)
        : new Error(kind);
    }

    @Workflow({ input: z.string(), onFault: "fail" })
    order(status) {
      return Promise.reject(new MuonError(status, `run with ${status}`));
    }
  }
  const reported = new Set();
  const onError = (error) => reported.add(error.detail ?? error.message);
  const system = await runningSystem();
  await using service = createService({ ...inMemory({ isolated: true }), system, log: SILENT, onError })
    .handle(Stock);
  await service.start();
  await Promise.allSettled(
    [...Array(300).fill("flood"), "rare", "outage"].map((kind) => service.client("stock").take(kind)),
  );
  for (const status of ["not_found", "internal"]) {
    const run = workflows(service, "stock").order(status);
    await run.start(status);
    await assert.rejects(run.result(), { status: status === "internal" ? "aborted" : status });
  }
  assert.deepEqual([...reported].sort(), ["flood", "outage", "rare", "run with internal"]);
});
