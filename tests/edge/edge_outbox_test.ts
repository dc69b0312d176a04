import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { type Context, Method, Service, system, topic } from "../../edge/mod.ts";
import memory from "../../os/store/drivers/memory.ts";
import { event, kv } from "../../os/mod.ts";
import { definePlugin } from "../../plugin.ts";
import { BROKER_ABILITIES } from "../../runtime/broker/internal/abilities.ts";
import { createBroker } from "../../runtime/broker/create_broker.ts";
import { openEdge } from "../support/edge.ts";

test("a request publishes the event of its last write before it ends", async () => {
  const counts = kv("counts", z.number());
  @Service("shop")
  class Shop {
    @Method({ http: "GET /count" })
    async count(_: void, ctx: Context) {
      await ctx.use(counts).set("n", 1, { publish: event(topic("counted", z.number()), 1) });
    }
  }
  const topics: string[] = [];
  const driver = {
    name: "list",
    can: BROKER_ABILITIES.http,
    publish: (topic: string) => Promise.resolve(topics.push(topic)),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
  const broker = definePlugin({
    kind: "broker",
    name: "list",
    create: () => createBroker(driver, { system: system() }),
  });
  // The relay must still be reading when the handler has ended.
  const far = definePlugin({
    kind: "kv",
    name: "far",
    async create(context) {
      const store = await memory.create(context);
      const get = store.get.bind(store);
      return Object.assign(store, { get: (key: string) => sleep(5).then(() => get(key)) });
    },
  });
  const pending: Promise<unknown>[] = [];
  const app = openEdge(Shop, { broker: broker(), plugins: [far], settings: { kv: "far:" } });
  const response = await app.fetch(new Request("https://shop.example/count"), {}, {
    waitUntil: (work: Promise<unknown>) => pending.push(work),
  });
  assert.ok(response.ok);
  await Promise.all(pending);
  assert.deepEqual(topics, ["counted"]);
});
