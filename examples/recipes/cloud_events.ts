/** A service that reads an external topic, and publishes CloudEvents in binary mode. */
import { type Context, createService, Service, Subscribe } from "@muon/muon";
import { inMemory } from "@muon/muon/testing";
import * as z from "zod";

const Order = z.object({ id: z.string(), placedAt: z.date() });

@Service("billing")
export class Billing {
  @Subscribe("orders", { queue: "billing", input: Order })
  async bill(order: z.infer<typeof Order>, ctx: Context) {
    const headers = {
      ce_specversion: "1.0",
      ce_id: order.id,
      ce_source: "/billing",
      ce_type: "invoice.made",
    };
    await ctx.publish("invoices", { order: order.id, year: order.placedAt.getUTCFullYear() }, { headers });
  }
}

// With inMemory(), external topics keep their rules, and need no server.
const externalTopics = { orders: "kafka://k1:9092", invoices: "kafka://k1:9092" };
const invoice = Promise.withResolvers<string>();
await using service = createService({ ...inMemory(), externalTopics, logLevel: "warn" }).handle(Billing)
  .subscribe(
    "invoices",
    (event, ctx) => invoice.resolve(`${ctx.eventHeaders?.ce_type} ${JSON.stringify(event)}`),
    { everyNode: true },
  );
await service.start();
await service.publish("orders", { id: "42", placedAt: "2027-01-04T10:00:00Z" });
console.log(await invoice.promise);
