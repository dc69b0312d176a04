import { type Context, Method, run, Service } from "@muon/muon";
import { kv } from "@muon/muon/os";
import * as z from "zod";

const OrderId = z.object({ order: z.string() });
const Charge = OrderId.extend({ cents: z.int().positive() });
const Payment = z.object({ cents: z.int(), isRefunded: z.boolean() });

const payments = kv("payments", Payment);

/** Keeps one payment for each order, so a charge changes nothing if it is repeated, or arrives after its refund. */
@Service("billing", { uses: [payments] })
export class Billing {
  @Method({ input: Charge })
  async charge({ order, cents }: z.infer<typeof Charge>, ctx: Context) {
    await ctx.use(payments).update(order, (payment) => payment ?? { cents, isRefunded: false });
  }

  @Method({ input: OrderId })
  async refund({ order }: z.infer<typeof OrderId>, ctx: Context) {
    await ctx.use(payments).update(order, (payment) => ({ cents: payment?.cents ?? 0, isRefunded: true }));
  }

  @Method({ input: OrderId, output: Payment.optional() })
  async payment({ order }: z.infer<typeof OrderId>, ctx: Context) {
    return await ctx.use(payments).get(order);
  }
}

if (import.meta.main) await run(Billing);
