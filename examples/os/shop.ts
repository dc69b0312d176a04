// shop.ts — deno run -A shop.ts · bun shop.ts · npx tsx shop.ts
import { type Context, Method, run, Service, Subscribe, topic } from "@muon/muon";
import { accountOf, allow, config, event, kv, lock } from "@muon/muon/os";
import * as z from "zod";

const NewOrder = z.object({ id: z.string(), cents: z.int().positive() });
const Order = z.object({ id: z.string(), customer: z.string(), cents: z.int(), paid: z.boolean() });
const Report = z.object({ cents: z.int() });

export const orders = kv("orders", Order);
const reports = kv("reports", Report);
const nightly = lock("nightly-report");
const settings = config("shop", z.object({ discount: z.number().min(0).max(1).default(0) }));
const orderPlaced = topic("order.placed", Order);

@Service("shop", { version: "1.0.0", uses: [orders, settings] })
export class Shop {
  @Method({ input: NewOrder, output: Order, interceptors: [allow("orders:write")] })
  async place({ id, cents }: z.infer<typeof NewOrder>, ctx: Context) {
    const { discount } = await ctx.use(settings).get(); // Can change while the service runs.
    const customer = accountOf(ctx)!.id;
    const order = { id, customer, cents: Math.round(cents * (1 - discount)), paid: false };
    // Revision 0: only if the id is new. The order and its event are one write.
    await ctx.use(orders).set(id, order, { revision: 0, publish: event(orderPlaced, order) });
    return order;
  }

  @Subscribe(orderPlaced, { queue: "shop" })
  async charge({ id }: z.infer<typeof Order>, ctx: Context) {
    await ctx.use(orders).update(id, (order) => order && { ...order, paid: true });
  }

  @Method({ output: Report, interceptors: [allow("reports:write")] })
  async report(_: void, ctx: Context) {
    await using lease = await ctx.use(nightly).acquire(); // One node at a time.
    let cents = 0;
    for await (const { event: order } of ctx.read(orderPlaced)) cents += order.cents;
    await ctx.use(reports).set("total", { cents }, { lease }); // Refused if the lock was lost.
    return { cents };
  }
}

if (import.meta.main) await run(Shop);
