/**
 * Two services with a parent and its child. The runs belong to accounts, and the child's workflow has the option `name`.
 *
 * @module
 */

import { z } from "zod";
import { type CallOptions, type Mesh, MuonError, Service } from "../../mod.ts";
import { type Flow, Workflow, workflows } from "../../os/mod.ts";
import { CALLER_ACCOUNT_HEADER } from "../../os/workflow/client.ts";

/** The options of a call for Ada. */
export const AS_ADA: CallOptions = { metadata: { [CALLER_ACCOUNT_HEADER]: "ada" } };

/** A flight takes a day. The flight to Atlantis fails at once. */
@Service("flights", { version: "1.0.0" })
export class Flights {
  @Workflow({ name: "journey", input: z.string(), perAccount: true })
  async fly(city: string, flow: Flow) {
    if (city === "Atlantis") throw new MuonError("not_found", "The city has no airport");
    await flow.sleep("flight", 86_400_000);
  }
}

/** A trip waits for its flight, which has the trip's id. */
@Service("trips", { version: "1.0.0" })
export class Trips {
  @Workflow({ input: z.string(), perAccount: true })
  async book(city: string, flow: Flow) {
    const { fly } = workflows<Flights>(flow, "flights");
    await flow.call("flight", fly, city, { id: flow.id, account: "ada" });
  }
}

/** Starts the runs `rome` and `atlantis` for Ada. */
export async function startTrips(mesh: Mesh): Promise<void> {
  const { book } = workflows<Trips>(mesh, "trips");
  for (const city of ["Rome", "Atlantis"]) await book(city.toLowerCase()).start(city, AS_ADA);
}
