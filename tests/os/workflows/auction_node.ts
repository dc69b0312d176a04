/** A replica whose runs take bids, and show all that they have taken. */
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { run, Service } from "../../../mod.ts";
import { type Flow, Workflow } from "../../../os/mod.ts";

const signals = { bid: z.string() };
const Bids = z.array(z.string());
/** The times are in ms. `patience` is the timeout of each wait. */
const Plan = z.object({ rounds: z.int(), patience: z.int(), work: z.int() });

@Service("auctions")
export class Auctions {
  /** An ask finds the run in a wait, in a step that leads to a wait, or in a sleep. */
  @Workflow({ input: Plan, signals, view: Bids, lease: 1_000 })
  async auction({ rounds, patience, work }: z.infer<typeof Plan>, flow: Flow<typeof signals, typeof Bids>) {
    const bids: string[] = [];
    flow.show(bids);
    for (let round = 1; round <= rounds; round++) {
      const bid = await flow.wait(`bid ${round}`, "bid", { timeout: patience });
      if (bid !== undefined) {
        bids.push(bid.data);
        flow.show(bids);
      }
      if (work === 0) continue;
      if (round % 3 === 0) await flow.step(`count ${round}`, () => sleep(work));
      if (bid === undefined || round % 6 === 0) await flow.sleep(`pause ${round}`, work);
    }
  }
}

if (import.meta.main) await run(Auctions);
