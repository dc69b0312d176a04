import { MuonError, run, Service } from "@muon/muon";
import { type Flow, Workflow, workflows } from "@muon/muon/os";
import { defineWeb } from "@muon/muon/web";
import * as z from "zod";
import type { Billing } from "./billing.ts";
import type { Shipments } from "./shipments.ts";

const TIME_TO_CANCEL = 20_000;
const Order = z.object({ cents: z.int().positive(), address: z.string() });
const View = z.object({ phase: z.enum(["paying", "paid", "canceled", "shipping", "delivered"]) });
const signals = { cancel: z.void() };

@Service("orders")
export class Orders {
  /** Charges for an order and ships it, unless the customer cancels in time. Returns who has received the parcel. */
  @Workflow({
    input: Order,
    output: z.string(),
    view: View,
    signals,
    http: { start: "PUT /orders/:id", status: "GET /orders/:id", ask: "POST /orders/:id/:signal" },
    // Anybody may read or cancel any order. With logins, `true` gives each customer their own orders.
    perAccount: false,
  })
  async fulfil({ cents, address }: z.infer<typeof Order>, flow: Flow<typeof signals, typeof View>) {
    flow.show({ phase: "paying" });
    await flow.step("charge", (ctx) => ctx.client<Billing>("billing").charge({ order: flow.id, cents }), {
      undo: (ctx) => ctx.client<Billing>("billing").refund({ order: flow.id }),
    });

    flow.show({ phase: "paid" });
    if (await flow.wait("second thoughts", "cancel", { timeout: TIME_TO_CANCEL })) {
      flow.show({ phase: "canceled" });
      throw new MuonError("failed_precondition", "The customer has canceled the order");
    }

    flow.show({ phase: "shipping" });
    // The child gets the order's id, so that the carrier can name it.
    const { ship } = workflows<Shipments>(flow, "shipments");
    const recipient = await flow.call("ship", ship, { address }, { id: flow.id });
    flow.show({ phase: "delivered" });
    return recipient;
  }
}

if (import.meta.main) await run(Orders, { web: defineWeb() });
