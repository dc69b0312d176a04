import { type Context, type Input, Method, Service } from "@muon/muon";
import { eq, sum } from "drizzle-orm";
import * as z from "zod";
import { db } from "../db.ts";
import { customers, Invoice, invoices, NewInvoice } from "../schema.ts";

const Total = z.object({ name: z.string(), cents: z.number() });

@Service("billing", { uses: [db] })
export class Billing {
  @Method({ input: NewInvoice, output: Invoice })
  async add(input: Input<typeof NewInvoice>, ctx: Context) {
    const [invoice] = await ctx.use(db).insert(invoices).values(input).returning();
    return invoice;
  }

  @Method({ output: Total.array(), readOnly: true })
  async totals(_: void, ctx: Context) {
    return await ctx.use(db)
      .select({ name: customers.name, cents: sum(invoices.cents).mapWith(Number) })
      .from(customers)
      .innerJoin(invoices, eq(invoices.customerId, customers.id))
      .groupBy(customers.id);
  }
}
