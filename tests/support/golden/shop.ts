/**
 * The services that golden files show: a shop on a machine in memory.
 *
 * @module
 */

import { z } from "zod";
import { byVersion, type Context, type Input, Method, MuonError, Service, Subscribe } from "../../../mod.ts";
import type { VirtualSystemOptions } from "../../../testing/virtual_platform.ts";
import { VirtualCluster } from "../worlds/virtual_cluster.ts";

const PlaceRequest = z.object({ user: z.string(), sku: z.string(), quantity: z.int().min(1).default(1) });
const Order = z.object({ id: z.string(), total: z.number() });

@Service("shop.orders", { version: "1.4.0", metadata: { owner: "sales" } })
class Orders {
  @Method({
    input: PlaceRequest,
    output: Order,
    description: "Places an order: charges the card, takes the items",
  })
  place({ user, quantity }: Input<typeof PlaceRequest>) {
    if (user === "nobody") throw new MuonError("not_found", "no user nobody");
    return { id: `o-${user}`, total: quantity * 9.5 };
  }

  @Method({ input: z.object({ id: z.string() }), output: z.object({ state: z.string() }), idempotent: true })
  async *track(_: { id: string }) {
    for (const state of ["placed", "packed", "sent"]) yield await Promise.resolve({ state });
  }

  @Method({
    input: z.string(),
    output: z.object({ items: z.array(z.string()), count: z.int() }),
    kind: "client",
  })
  async import(lines: AsyncIterable<string>) {
    const items = await Array.fromAsync(lines);
    return { items, count: items.length };
  }

  @Method()
  async ping(_: void, ctx: Context) {
    const id = ctx.metadata.get("refund");
    if (id === undefined) return;
    ctx.log.error("card declined", { id, token: "abc" });
    const payments = ctx.client<Payments>("shop.payments");
    await payments.refund({ id }, { filters: [byVersion("3.0.1")] });
  }

  @Method({ output: z.object({ caller: z.string() }) })
  whoami(_: void, ctx: Context) {
    return { caller: ctx.metadata.get("caller") ?? "" };
  }

  @Subscribe("payment.failed", { input: z.object({ order: z.string() }), queue: "orders", durable: false })
  onFailure() {}
}

@Service("shop.payments", { version: "3.0.1" })
class Payments {
  @Method({ input: z.object({ id: z.string() }), output: z.object({ ok: z.boolean() }) })
  refund(_: { id: string }) {
    return { ok: true };
  }
}

@Service("shop.payments", { version: "3.1.0-rc.1" })
class NewPayments {
  @Method({ input: z.object({ id: z.string(), why: z.string() }), output: z.object({ ok: z.boolean() }) })
  refund(_: { id: string; why: string }) {
    return { ok: true };
  }
}

/** A cluster with the default registry, whose name is in many messages. */
export class Shop extends VirtualCluster {
  /** Starts `shop.orders` and two versions of `shop.payments`. */
  static async open(): Promise<Shop> {
    const shop = new Shop();
    for (const [at, target] of [Orders, Payments, NewPayments].entries()) {
      const id = `${at + 1}`.repeat(8) + "-0000-4000-8000-000000000000";
      await shop.start((service) => service.handle(target), { id, logLevel: "error" });
    }
    return shop;
  }

  override options(machine?: VirtualSystemOptions): ReturnType<VirtualCluster["options"]> {
    const { registry: _, ...options } = super.options(machine);
    Object.assign(options.system.platform, { memory: () => 50 * 2 ** 20 });
    return options;
  }
}
