/** How long a stop waits for the resources that a detached context has used. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { type Context, createService, SILENT } from "../../../mod.ts";
import { config, eventHistory, kv, lock, once, table } from "../../../os/mod.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../../testing.ts";
import { elapse } from "../../support/elapse.ts";
import { twoNodes } from "../../support/worlds/shortcuts.ts";

const OPERATIONS: Readonly<Record<string, (ctx: Context) => Promise<unknown>>> = {
  "a bucket": (ctx) => ctx.use(kv("notes", z.string())).set("a", "b"),
  "a table": (ctx) => ctx.use(table("rows", z.object({ id: z.string() }))).get("a"),
  "a lock": (ctx) => ctx.use(lock("turn")).holder(),
  "a config": (ctx) => ctx.use(config("shop", z.object({}))).get(),
  "the event history": (ctx) => ctx.use(eventHistory).read({ topic: "undo", id: "a" }),
};

for (const [name, operate] of Object.entries(OPERATIONS)) {
  test(`a stop waits until a detached context has used ${name}, and no longer`, async () => {
    const clock = new VirtualClock();
    const system = createVirtualSystem({ clock });
    const handled = Promise.withResolvers<void>();
    const steps: string[] = [];
    const service = createService({ ...inMemory({ isolated: true }), name: "shop", system, log: SILENT })
      .subscribe("undo", async (_, ctx) => {
        // The first use loads modules, which takes real time.
        await operate(ctx);
        const detached = ctx.detach({ timeout: 60_000 });
        clock.after(1_000, () => void operate(detached).then(() => steps.push("used")));
        handled.resolve();
      }, { everyNode: true });
    await service.start();
    await service.publish("undo", 1);
    await clock.advance(0);
    await handled.promise;
    void service.stop().then(() => steps.push("stopped"));
    await elapse(clock, 2_000);
    assert.deepEqual(steps, ["used", "stopped"]);
  });
}

const audit = { name: "audit", open: () => ({}), bind: () => ({ write() {} }) };

/** Returns how many seconds a stop takes after a call. */
async function secondsOfStop(run, interceptors = []) {
  await using w = await twoNodes({ interceptors }, (_, ctx) => run(ctx, w.clock), { nodes: 1 });
  await w.shop.run();
  const began = w.clock.now();
  const stopped = w.services[0].stop().then(() => w.clock.now());
  await elapse(w.clock, 60_000);
  return Math.floor((await stopped - began) / 1_000);
}

test("a stop waits for the deadline of a detached context that has handed out a bound resource", async () => {
  const besideEvent = (resource) => (ctx) => {
    const detached = ctx.detach({ timeout: 3_000 });
    detached.publish("refunded", 1);
    detached.use(resource);
  };
  assert.equal(await secondsOfStop(besideEvent(audit)), 3);
  assert.equal(await secondsOfStop(besideEvent({ ...audit, bind: () => () => {} })), 3);
  assert.equal(await secondsOfStop(besideEvent({ ...audit, bind: () => "a tenant" })), 0);
  assert.equal(await secondsOfStop(besideEvent({ ...audit, bind: undefined })), 0);
});

test("a bound resource makes an idle detached context busy again, but not after its deadline", async () => {
  const usedAfter = (ms) => (ctx, clock) => {
    const detached = ctx.detach({ timeout: 3_000 });
    detached.publish("refunded", 1);
    ctx.waitUntil(sleep(clock, ms).then(() => detached.use(audit)));
  };
  assert.equal(await secondsOfStop(usedAfter(1_000)), 3);
  assert.equal(await secondsOfStop(usedAfter(4_000)), 4);
});

test("a bound resource does not delay a stop after a handler with once has returned", async () => {
  const run = (ctx, clock) => {
    ctx.use(audit);
    ctx.waitUntil(sleep(clock, 1_000).then(() => (ctx.use(audit), ctx.publish("refunded", 1))));
  };
  assert.equal(await secondsOfStop(run, [once({ compare: () => "anyone" })]), 1);
});

test("a stop that gives up on a detached context says that its work may have ended", async () => {
  await using w = await twoNodes({}, (_, ctx) => void ctx.detach({ timeout: 120_000 }).use(audit), {
    nodes: 1,
  });
  await w.shop.run();
  await Promise.all([w.services[0].stop(), elapse(w.clock, 60_000)]);
  assert.equal(w.world.logged(/detached context, whose work may have ended/).length, 1);
});
