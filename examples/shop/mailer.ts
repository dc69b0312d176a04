import { Method, run, Service, Subscribe } from "@muon/muon";
import * as z from "zod";
import { type Order, orderPlaced, stockLow } from "./model.ts";

@Service("shop.mailer", { version: "1.0.3", metadata: { owner: "growth" } })
export class Mailer {
  #sent = 0;

  @Subscribe(orderPlaced, { queue: "mailer" })
  confirm({ quantity }: Order) {
    if (quantity === 9) return { deadLetter: "there is no template for 9 items" };
    this.#sent++;
  }

  @Subscribe(stockLow, { queue: "mailer" })
  warn() {
    this.#sent++;
  }

  @Method({
    output: z.object({ sent: z.int() }),
    readOnly: true,
    description: "Counts the mails that were sent",
  })
  sent() {
    return { sent: this.#sent };
  }
}

if (import.meta.main) await run(Mailer);
