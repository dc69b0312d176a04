import { type Context, type Input, Method, run, Service, type Throws } from "@muon/muon";
import * as z from "zod";
import { cardErrors } from "./errors.ts";

/** Both are idempotent by `id`. */
export interface Bank {
  charge(id: string, card: string, cents: number): Promise<boolean>;
  refund(id: string): Promise<unknown>;
}
const Charge = z.object({ id: z.string(), card: z.string(), cents: z.int() });

/** Charges and refunds cards. */
@Service("payments", { version: "1.0.0" })
export class Payments {
  readonly #bank: Bank;

  constructor(bank: Bank) {
    this.#bank = bank;
  }

  @Method({ input: Charge, errors: cardErrors, idempotent: true })
  async charge({ id, card, cents }: Input<typeof Charge>, ctx: Context & Throws<typeof cardErrors>) {
    if (!await this.#bank.charge(id, card, cents)) throw ctx.error("CardDeclined", { reason: "no funds" });
  }

  @Method({ input: z.string(), idempotent: true })
  async refund(id: string, ctx: Context) {
    await this.#bank.refund(id);
    ctx.log.info("refunded", { id });
  }
}

export const payments = () =>
  new Payments({
    async charge(_, card) {
      if (card === "broken") throw new Error("the bank answered 502");
      await new Promise((resolve) => setTimeout(resolve, card === "slow" ? 3000 : 20));
      return card !== "empty";
    },
    async refund() {},
  });
if (import.meta.main) await run(payments());
