import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { createService, Method, Service, SILENT, Subscribe, valueKey } from "../../../mod.ts";
import { kv, once } from "../../../os/mod.ts";
import { inMemory } from "../../../testing.ts";
import { openEdge, subscriberOptions } from "../../support/edge.ts";

const notes = kv("detach.notes", z.string());
const user = valueKey("user", undefined);

@Service("back")
class Back {
  seen = [];
  heard = Promise.withResolvers();

  @Method()
  async refund(wait, ctx) {
    await sleep(wait ?? 0);
    this.seen.push({
      trace: ctx.metadata.get("traceparent").slice(3, 35),
      tenant: ctx.metadata.get("tenant"),
    });
  }

  @Subscribe("undone", { everyNode: true })
  undone(event) {
    this.heard.resolve(event);
  }
}

@Service("front", { forward: ["tenant"] })
class Front {
  handle;

  @Method()
  run(_, ctx) {
    return this.handle(ctx);
  }

  @Method({ interceptors: [once({ compare: () => "anyone" })] })
  runOnce(_, ctx) {
    return this.handle(ctx);
  }
}

async function world(handle) {
  const [back, front] = [new Back(), Object.assign(new Front(), { handle })];
  const service = createService({ ...inMemory({ isolated: true }), log: SILENT }).handle(back).handle(front);
  await service.start();
  const run = (options) => service.call("front", "Front.Run", undefined, options);
  return { back, service, run, [Symbol.asyncDispose]: () => service.stop() };
}

const ended = ({ signal }) => new Promise((resolve) => signal.addEventListener("abort", resolve));

for (const how of ["deadline", "cancel"]) {
  test(`after a ${how}, only a detached context calls, publishes and writes, and errors name it`, async () => {
    const done = Promise.withResolvers();
    const caller = new AbortController();
    await using w = await world(async (ctx) => {
      const over = ended(ctx);
      if (how === "cancel") caller.abort();
      await over;
      while (how === "deadline" && ctx.remaining() > 0) await sleep(1);
      const tryAll = (ctx) =>
        Promise.all([ctx.client("back").refund(), ctx.publish("undone", 1), ctx.use(notes).set("a", "b")]
          .map((work) => work.then(() => "ok", ({ detail }) => detail)));
      done.resolve([await tryAll(ctx), await tryAll(ctx.detach({ timeout: 60_000 }))]);
    });
    const trace = "ab".repeat(16);
    const metadata = { traceparent: `00-${trace}-${"cd".repeat(8)}-01`, tenant: "acme" };
    await assert.rejects(
      w.run({ metadata, timeout: how === "deadline" ? 300 : 60_000, signal: caller.signal }),
    );
    const [dead, detached] = await done.promise;
    // A store finishes the writes of a handler whose caller has canceled.
    for (const detail of how === "cancel" ? dead.slice(0, 2) : dead) {
      assert.match(detail, /use ctx\.detach\(\)/);
    }
    assert.deepEqual(detached, ["ok", "ok", "ok"]);
    assert.deepEqual(w.back.seen, [{ trace, tenant: "acme" }]);
    assert.equal(await w.back.heard.promise, 1);
  });
}

test("it has the caller and values of its call, and its own deadline", async () => {
  await using w = await world(async (ctx) => {
    ctx.values.set(user, "ann");
    const detached = ctx.detach({ timeout: 20 });
    assert.deepEqual([detached.values.get(user), detached.peer, detached.endpoint], [
      "ann",
      ctx.peer,
      "Front.Run",
    ]);
    assert.ok(detached.remaining() <= 20);
    detached.setTrailer({ undone: "yes" });
    await assert.rejects(detached.client("back").refund(300), { status: "deadline_exceeded" });
    if (!detached.signal.aborted) await ended(detached);
    assert.equal(ctx.signal.aborted, false);
    for (const timeout of [0, NaN, Infinity, "5", null]) {
      assert.throws(() => ctx.detach({ timeout }), RangeError);
    }
  });
  assert.equal((await w.run().trailer).get("undone"), "yes");
});

async function undoLater(undo, steps) {
  await sleep(30);
  await undo.client("back").refund(30);
  await undo.use(notes).update("a", () => "b");
  await undo.client("back").refund(30);
  steps.push("undone");
}

test("a stop waits for its work, and not for its deadline", async () => {
  const steps = [];
  let undo;
  await using w = await world((ctx) => void undoLater(undo = ctx.detach({ timeout: 100_000 }), steps));
  await w.run();
  const stopping = w.service.stop();
  const late = new AbortController();
  await Promise.race([stopping, sleep(8_000, undefined, late).then(() => steps.push("late"))]);
  late.abort();
  assert.deepEqual([steps, undo.signal.aborted], [["undone"], false]);
});

test("the edge keeps running for it", async () => {
  const [steps, waited] = [[], []];
  const front = Object.assign(new Front(), { handle: (ctx) => void undoLater(ctx.detach(), steps) });
  const app = openEdge([front, Back], { log: SILENT, ...subscriberOptions({ kv: "memory" }) });
  const init = { method: "POST", headers: { "content-type": "application/json" }, body: "{}" };
  const response = await app.fetch(new Request("https://a.example/front.Front/Run", init), {}, {
    waitUntil: (work) => waited.push(work),
  });
  assert.deepEqual([response.status, steps], [200, []]);
  await Promise.all(waited);
  assert.deepEqual(steps, ["undone"]);
});

test("it works apart from its context, and refuses wrong options", async () => {
  await using w = await world(({ detach }) => {
    assert.throws(() => detach(2_000), /options of detach must be an object/);
    assert.throws(() => detach({ timout: 1 }), /Unknown option.*timout/);
    return detach({ timeout: 1 }).remaining() <= 1;
  });
  assert.equal(await w.run(), true);
});

test("under once and detach, a handler gets the user's own object, and no lazy query starts", async () => {
  let started = 0;
  const client = Object.freeze({ delete: () => ({ then: () => started++ }) });
  const database = { name: "database", open: () => ({}), bind: () => client };
  await using w = await world((ctx) =>
    [ctx, ctx.detach({ timeout: 1 })].map((context) => {
      context.use(database).delete();
      return context.use(database) === client;
    })
  );
  const metadata = { "idempotency-key": crypto.randomUUID() };
  assert.deepEqual(await w.service.call("front", "Front.RunOnce", undefined, { metadata }), [true, true]);
  assert.equal(started, 0);
});

test("the signal of a detached context ends a program's own work at the deadline, also after the stop", async () => {
  let signal;
  @Service("polling")
  class Polling {
    @Method()
    async start(_, ctx) {
      const detached = ctx.detach({ timeout: 1_000 });
      await detached.use(notes).get("a");
      signal = detached.signal;
    }
  }
  const service = createService({ ...inMemory({ isolated: true }), log: SILENT }).handle(new Polling());
  await service.start();
  await service.call("polling", "Polling.Start");
  await service[Symbol.asyncDispose]();
  await assert.rejects(sleep(10_000, undefined, { signal }), { name: "AbortError" });
  assert.equal(signal.reason.status, "deadline_exceeded");
});
