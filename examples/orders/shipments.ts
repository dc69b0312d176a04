import { MuonError, run, Service } from "@muon/muon";
import { type Flow, Workflow } from "@muon/muon/os";
import * as z from "zod";

const WEEK = 7 * 86_400_000;
const Parcel = z.object({ address: z.string() });
const signals = { delivered: z.object({ to: z.string() }) };

@Service("shipments")
export class Shipments {
  /** Sends a parcel, and returns who has received it. The log stands in for a carrier. */
  @Workflow({ input: Parcel, output: z.string(), signals })
  async ship({ address }: z.infer<typeof Parcel>, flow: Flow<typeof signals>) {
    await flow.step("send", (ctx) => ctx.log.info("the parcel is sent", { address }), {
      undo: (ctx) => ctx.log.info("the parcel is recalled"),
    });
    const delivery = await flow.wait("delivery", "delivered", { timeout: WEEK });
    if (delivery === undefined) throw new MuonError("not_found", "The parcel is lost");
    return delivery.data.to;
  }
}

if (import.meta.main) await run(Shipments);
