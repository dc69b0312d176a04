import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type Context, createService, Method, Service, SILENT, Subscribe } from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";

const done: string[] = [];
/** What handlers wait for: the test lets them go on once the stop is under way. */
let gate = Promise.withResolvers<void>();
let begun = Promise.withResolvers<void>();

@Service("users")
class Users {
  @Method()
  find() {
    done.push("found");
  }

  @Subscribe("order.placed", { everyNode: true })
  async placed(_: unknown, ctx: Context) {
    done.push("placed");
    // A chain: one event leads to another.
    done.push(`shipped to ${(await ctx.publish("order.shipped", {})).accepted}`);
  }

  @Subscribe("order.shipped", { everyNode: true })
  shipped() {
    done.push("shipped");
  }
}

@Service("orders")
class Orders {
  @Method()
  async place(_: void, ctx: Context) {
    begun.resolve();
    await gate.promise;
    await ctx.call("users", "Users.Find");
    done.push(`placed to ${(await ctx.publish("order.placed", {})).accepted}`);
  }

  @Subscribe("cart.full", { everyNode: true })
  async full(_: unknown, ctx: Context) {
    begun.resolve();
    await gate.promise;
    await ctx.call("users", "Users.Find");
    done.push(`placed to ${(await ctx.publish("order.placed", {})).accepted}`);
  }
}

for (const [transport, broker] of [["ws", "http"], ["http", "memory"], ["mucp", "http"]] as const) {
  for (const together of [true, false]) {
    for (const by of ["call", "event"] as const) {
      const shape = together ? "in one createService" : "in two";
      test(`a stop finishes the work that a ${by} has started, over ${transport} and ${broker}, ${shape}`, async () => {
        done.length = 0;
        gate = Promise.withResolvers();
        begun = Promise.withResolvers();
        const options = { registry: "memory", broker, transport, log: SILENT } as const;
        const services = together
          ? [createService(options).handle(Users).handle(Orders)]
          : [createService(options).handle(Users), createService(options).handle(Orders)];
        for (const service of services) await service.start();
        await using mesh = await connect(options);
        const work = by === "call" ? mesh.call("orders", "Orders.Place") : mesh.publish("cart.full", {});
        await begun.promise;
        const stopped = Promise.all(services.map((service) => service.stop()));
        // Gone from the registry: nobody outside finds it any more.
        await until(async () => (await mesh.registry.getService("users")).length === 0);
        await assert.rejects(Promise.resolve(mesh.call("users", "Users.Find", undefined, { retries: 0 })), {
          status: "unavailable",
        });
        gate.resolve();
        await work;
        await stopped;
        assert.deepEqual(done.toSorted(), [
          "found",
          "placed",
          "placed to 1",
          "shipped",
          "shipped to 1",
        ]);
      });
    }
  }
}
