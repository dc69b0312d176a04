/** A workflow that packs each item in a child workflow, and waits for all of them. */
import { Service } from "@muon/muon";
import { type Flow, Workflow, workflows } from "@muon/muon/os";
import * as z from "zod";
import { clock, start } from "./start.ts";

@Service("shipping")
class Shipping {
  @Workflow({ input: z.array(z.string()), output: z.array(z.string()) })
  async ship(items: string[], flow: Flow) {
    flow.log.info("shipping", { parcels: items.length });
    return await Promise.all(items.map((item, n) => flow.call(`parcel ${n}`, this.pack, item)));
  }

  @Workflow({ input: z.string(), output: z.string() })
  async pack(item: string, flow: Flow) {
    await flow.step("reserve", (ctx) => ctx.publish("item.reserved", item), {
      undo: (ctx) => ctx.publish("item.released", item),
    });
    await flow.sleep("packing", 3_600_000);
    return `label for ${item}`;
  }
}

await using service = await start(Shipping);
const run = workflows<Shipping>(service, "shipping").ship("order-1");
await run.start(["tea", "milk"]);
await clock.advance(2 * 3_600_000);
console.log((await run.result()).join(", "));
