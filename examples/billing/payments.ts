import { type Context, type Input, Method, Service, type Throws } from "@muon/muon";
import { allow } from "@muon/muon/os";
import * as z from "zod";
import { charges } from "./schema.ts";
import { db } from "./shared.ts";

const Charge = z.object({
  key: z.string(),
  invoice: z.string(),
  card: z.string(),
  cents: z.int().positive(),
});
const errors = { Declined: { status: "failed_precondition" } } as const;

/** Stands for a card provider, which charges once for each key. */
@Service("payments", { uses: [db], interceptors: [allow("internal")] })
export class Payments {
  @Method({ input: Charge, errors, idempotent: true })
  async charge({ card, ...charge }: Input<typeof Charge>, ctx: Context & Throws<typeof errors>) {
    if (card === "declined") throw ctx.error("Declined");
    await ctx.use(db).insert(charges).values(charge).onConflictDoNothing();
  }
}
