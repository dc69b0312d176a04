/** A node that stops takes only the events that would otherwise be lost. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, Method, Service, SILENT } from "../../../mod.ts";
import { createMemoryBroker } from "../../../runtime/broker/memory/memory.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { ownSystem } from "../../support/own_adapter.ts";

const SUBSCRIPTIONS = {
  "a durable queue": { options: { queue: "encode" }, isStored: true, isLeft: true },
  "a queue that is not durable": { options: { queue: "encode", durable: false }, isStored: true },
  "a subscription without a queue": { options: { everyNode: true }, isStored: true },
  "a queue of a broker that stores nothing": { options: { queue: "encode" }, isStored: false },
};

for (const [name, { options, isStored, isLeft }] of Object.entries(SUBSCRIPTIONS)) {
  test(`${name} ${isLeft ? "keeps" : "delivers"} the event of a call that outlasts the beginning of a stop`, async () => {
    const mesh = { ...inMemory({ isolated: true }), log: SILENT };
    const memory = createMemoryBroker({ system: mesh.sandbox(await ownSystem()) });
    const broker = Object.assign(memory, { can: { ...memory.can, durable: isStored } });
    const heard = [];
    @Service("videos")
    class Videos {
      @Method()
      async upload(_, ctx) {
        void first.stop();
        await until(() => ctx.stopping.aborted);
        await ctx.publish("uploaded", 1);
      }
    }
    const nodeOf = (id) =>
      createService({ ...mesh, broker, name: "videos" }).subscribe(
        "uploaded",
        () => void heard.push(id),
        options,
      );
    await using first = nodeOf("first").handle(Videos);
    await first.start();
    await first.client("videos").upload();
    await first.stop();
    await using next = nodeOf("next");
    await next.start();
    await until(() => heard.length > 0);
    assert.deepEqual(heard, [isLeft ? "next" : "first"]);
  });
}
