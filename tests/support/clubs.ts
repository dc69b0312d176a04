/**
 * Workflows whose runs belong to accounts, restart, and have children.
 *
 * @module
 */

import { z } from "zod";
import { type Mesh, Service } from "../../mod.ts";
import { type Flow, Workflow, workflows } from "../../os/mod.ts";
import { CALLER_ACCOUNT_HEADER } from "../../os/workflow/client.ts";

/** A membership restarts twice, and then waits for a child that sleeps. */
@Service("clubs", { version: "1.0.0" })
export class Clubs {
  @Workflow({ input: z.number(), perAccount: true })
  async member(year: number, flow: Flow) {
    if (year < 3) return flow.restart(year + 1);
    await flow.call("fee", "invoice", year, { id: `${flow.id}-fee` });
  }

  @Workflow({ input: z.number(), perAccount: true })
  async invoice(_: number, flow: Flow) {
    await flow.sleep("term", 30 * 86_400_000);
  }
}

/** Starts the run `chess` for Ada and for Bob, and the run `golf` for Bob. */
export async function startClubs(mesh: Mesh): Promise<void> {
  const { member } = workflows<Clubs>(mesh, "clubs");
  for (const [id, account] of [["chess", "ada"], ["chess", "bob"], ["golf", "bob"]] as const) {
    await member(id).start(1, { metadata: { [CALLER_ACCOUNT_HEADER]: account } });
  }
}
