/**
 * The runs that have format 3: they have begun with the edition of 0.1.0, or later.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import type { MeshOptions } from "../../../mod.ts";
import type { Flow, RunStatus, Workflows } from "../../../os/mod.ts";
import { realLimit, until } from "../../../testing/conformance/real_time.ts";
import { failingBroker } from "./outbox_parts.ts";
import type { Part } from "./part.ts";
import type { Release } from "./release.ts";

/** How long a reader waits for the result of a run, in ms. A run that is not understood never ends. */
const PATIENCE = realLimit(60_000);

const signals = { address: z.string() };

interface Depot {
  /** Charges, waits for an address, and ships to it. */
  deliver(cents: number, flow: Flow<typeof signals>): Promise<string>;
}

interface DepotNode extends AsyncDisposable {
  readonly runs: Workflows<Depot>;
  /** The keys of the steps that have run on this node or were undone there, by `charge ID`, `refund ID` or `ship ID`. */
  readonly keys: ReadonlyMap<string, string>;
}

interface DepotOptions extends MeshOptions {
  /** The address for which shipping has a fault. */
  readonly faultAt: string;
}

async function startDepot(muon: Release, { faultAt, ...options }: DepotOptions): Promise<DepotNode> {
  const { MuonError, Service, Workflow } = muon;
  const keys = new Map<string, string>();
  @Service("depot", muon.currentRuns)
  class Parcels implements Depot {
    @Workflow({ input: z.number(), output: z.string(), signals, retention: Infinity, onFault: "block" })
    async deliver(_cents: number, flow: Flow<typeof signals>): Promise<string> {
      await flow.step("charge", (_, { key }) => void keys.set(`charge ${flow.id}`, key), {
        undo: (_, _output, { stepKey }) => void keys.set(`refund ${flow.id}`, stepKey),
      });
      const { data: address } = await flow.wait("next", "address");
      return await flow.step("ship", (_, { key }) => {
        keys.set(`ship ${flow.id}`, key);
        // An error of muon undoes a run of an earlier format, and blocks a run of this format.
        if (address === faultAt) throw new MuonError("permission_denied", "Refused", { id: "muon.postgres" });
        if (address === "nowhere") throw new MuonError("not_found", "There is no such street");
        return address;
      });
    }
  }
  const service = muon.createService(options).handle(Parcels);
  await service.start();
  return {
    runs: muon.workflows<Depot>(service, "depot"),
    keys,
    [Symbol.asyncDispose]: () => service[Symbol.asyncDispose](),
  };
}

async function reaches(run: { status(): Promise<RunStatus> }, state: RunStatus["state"]): Promise<void> {
  await until(async () => (await run.status()).state === state, { what: `the state ${state}` });
}

/** Two runs that wait, one that a fault has blocked, and one that has failed. An idempotency key has started each. */
export const RUNS_OF_THE_EDITION: Part = {
  since: "00c1d0e5",
  async write(muon, options) {
    // This node must not publish the events which other parts have left in the store's outbox.
    const broker = failingBroker(muon, options);
    await using depot = await startDepot(muon, { ...options, broker, faultAt: "Oslo" });
    const { deliver } = depot.runs;
    for (const id of ["waiting", "unwanted", "blocked", "failed"]) {
      await deliver(id).start(100, { idempotencyKey: "first" });
      await reaches(deliver(id), "waiting");
    }
    for (const [state, address] of [["blocked", "Oslo"], ["failed", "nowhere"]] as const) {
      await deliver(state).send("address", address);
      await reaches(deliver(state), state);
    }
    return { unwantedCharge: depot.keys.get("charge unwanted"), blockedShip: depot.keys.get("ship blocked") };
  },
  async check(muon, options, { unwantedCharge, blockedShip }) {
    {
      await using depot = await startDepot(muon, { ...options, faultAt: "Köln" });
      const { deliver } = depot.runs;
      // The next attempt of the blocked run is due by now.
      assert.equal(await deliver("blocked").result({ timeout: PATIENCE }), "Oslo");
      await deliver("unwanted").cancel();
      await assert.rejects(deliver("unwanted").result({ timeout: PATIENCE }), { status: "canceled" });
      assert.deepEqual([...depot.keys], [["ship blocked", blockedShip], ["refund unwanted", unwantedCharge]]);
      await deliver("waiting").send("address", "Köln");
      await reaches(deliver("waiting"), "blocked");
    }
    await using depot = await startDepot(muon, { ...options, faultAt: "Köln" });
    const failed = depot.runs.deliver("failed");
    // The stored cause tells a repeated start from a new one.
    await failed.start(100, { idempotencyKey: "first" });
    await assert.rejects(failed.start(100, { idempotencyKey: "second" }), { status: "failed_precondition" });
    await assert.rejects(failed.result({ timeout: PATIENCE }), { status: "not_found" });
  },
};
