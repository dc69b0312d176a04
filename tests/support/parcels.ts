/**
 * A workflow with a run in each state that an operator meets.
 *
 * @module
 */

import { z } from "zod";
import { type Mesh, MuonError, Service } from "../../mod.ts";
import { type Flow, Workflow, workflows } from "../../os/mod.ts";

const HOUR = 3_600_000;
const signals = { delivered: z.object({ by: z.string() }) };

/** The input says what goes wrong. */
@Service("parcels", { version: "1.0.0" })
export class Parcels {
  hasBug = true;

  @Workflow({ input: z.string(), output: z.string(), signals })
  async ship(trouble: string, flow: Flow<typeof signals>) {
    await flow.step("charge", (_, { attempt }) => {
      if (trouble === "bank" && attempt < 3) throw new Error("The <b>bank</b> is away");
    }, { undo() {}, retry: { backoff: 2 * HOUR, maxBackoff: 2 * HOUR } });
    await flow.sleep("packing", 5 * HOUR);
    await flow.step("label", () => {
      if (trouble === "address") throw new MuonError("not_found", "There is no such street");
    });
    if (trouble === "bug" && this.hasBug) throw new Error("The weight is missing");
    const delivery = await flow.wait("delivery", "delivered", { timeout: 24 * HOUR });
    return delivery?.data.by ?? "nobody";
  }
}

/** Starts `p-1`, which is done, `p-2`, which waits, `p-3`, which has failed, and `p-4`, which is blocked. */
export async function startParcels(mesh: Mesh, pass: (ms: number) => Promise<unknown>) {
  const { ship } = workflows<Parcels>(mesh, "parcels");
  for (const [at, trouble] of ["", "bank", "address", "bug"].entries()) {
    await ship(`p-${at + 1}`).start(trouble);
  }
  await ship("p-1").send("delivered", { by: "post" });
  await pass(16 * HOUR);
}
