import { run, Service } from "@muon/muon";
import { type Flow, Workflow, workflows } from "@muon/muon/os";
import * as z from "zod";
import type { Billing } from "./billing.ts";
import type { Shipments } from "./shipments.ts";

const Order = z.object({ cents: z.int().positive(), address: z.string() });

@Service("orders")
export class Orders {
  /** Charges for an order and ships it. Returns who has received the parcel. */
  @Workflow({ input: Order, output: z.string() })
  async fulfil({ cents, address }: z.infer<typeof Order>, flow: Flow) {
    await flow.step("charge", (ctx) => ctx.client<Billing>("billing").charge({ order: flow.id, cents }), {
      undo: (ctx) => ctx.client<Billing>("billing").refund({ order: flow.id }),
    });
    // The child gets the order's id, so that the carrier can name it.
    const { ship } = workflows<Shipments>(flow, "shipments");
    return await flow.call("ship", ship, { address }, { id: flow.id });
  }
}

if (import.meta.main) await run(Orders);
