/**
 * A workflow whose release has a typo, for the tests of what operators do about it.
 *
 * @module
 */

import { z } from "zod";
import { type Mesh, MuonError, Service } from "../../mod.ts";
import { type Flow, Workflow, workflows } from "../../os/mod.ts";

const signals = { delivered: z.object({ by: z.string() }) };
const input = z.enum(["fails", "blocks", "undoes", "declined", "waits"]);

/** What happens to an order in the bad release. */
export type Fate = z.infer<typeof input>;

/** Several nodes can share one instance. */
@Service("orders")
export class FailingOrders {
  hasTypo = true;
  readonly charged: string[] = [];
  readonly shipped: string[] = [];

  @Workflow({ input, output: z.string(), signals, onFault: "fail" })
  async fulfil(fate: Fate, flow: Flow<typeof signals>) {
    await flow.step("charge", () => {
      if (fate === "declined") {
        throw new MuonError("failed_precondition", `The card of ${flow.id} is declined`);
      }
      return { receipt: this.charged.push(flow.id) };
    }, fate === "undoes" ? { undo() {} } : {});
    if (fate === "waits") await flow.wait("delivery", "delivered");
    if (fate === "blocks" && this.hasTypo) throw new TypeError("adress is not defined");
    await flow.step("ship", () => {
      if (this.hasTypo) throw new TypeError(`Parcel ${this.charged.length} has no adress`);
      this.shipped.push(flow.id);
    }, { retry: { attempts: 1 } });
    return "shipped";
  }
}

/** Starts so many runs of each fate. Their ids are `fails-1`, `fails-2`, and so on. */
export async function startOrders(mesh: Mesh, counts: Partial<Record<Fate, number>>): Promise<void> {
  const { fulfil } = workflows<FailingOrders>(mesh, "orders");
  for (const [fate, count] of Object.entries(counts)) {
    for (let n = 1; n <= count; n++) await fulfil(`${fate}-${n}`).start(fate as Fate);
  }
}
