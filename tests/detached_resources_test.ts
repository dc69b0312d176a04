/** The operations of muon's own resources count as the work of a detached context. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { type Context, createService, SILENT } from "../mod.ts";
import { config, eventHistory, kv, lock, table } from "../os/mod.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../testing.ts";
import { elapse } from "./support/elapse.ts";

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
      });
    await service.start();
    await service.publish("undo", 1);
    await clock.advance(0);
    await handled.promise;
    void service.stop().then(() => steps.push("stopped"));
    await elapse(clock, 2_000);
    assert.deepEqual(steps, ["used", "stopped"]);
  });
}
