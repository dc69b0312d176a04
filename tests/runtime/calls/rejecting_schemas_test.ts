/** A schema whose asynchronous function rejects fails only what it was checking. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { createService, Method, Service, SILENT, Subscribe } from "../../../mod.ts";
import { kv } from "../../../os/mod.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";

test("a call, an event, a write and a read fail, and work again when the schema does", async () => {
  let isAway = true;
  let refusals = 0;
  const checked = () =>
    z.int().refine(() => isAway ? Promise.reject(new Error(`away ${++refusals}`)) : Promise.resolve(true));
  const handled = [];
  @Service("shop")
  class Shop {
    @Method({ input: checked() })
    take(n) {
      return n;
    }
    @Method({ output: checked() })
    give() {
      return 1;
    }
    @Subscribe("sold", { queue: "shop", input: checked() })
    sold(n) {
      handled.push(n);
    }
  }
  await using service = createService({ ...inMemory({ isolated: true }), log: SILENT }).handle(Shop);
  await service.start();
  await service.use(kv("read", z.any())).set("1", 1);
  const [shop, written, read] = [
    service.client("shop"),
    ...["written", "read"].map((name) => service.use(kv(name, checked()))),
  ];
  const uses = [() => shop.take(1), () => shop.give(), () => written.set("1", 1), () => read.get("1")];
  for (const use of uses) await assert.rejects(use);
  refusals = 0;
  await service.publish("sold", 1);
  await until(() => refusals > 0);
  isAway = false;
  for (const use of uses) await use();
  await until(() => handled.length === 1);
});
