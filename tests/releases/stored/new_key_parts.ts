/**
 * The runs in which an operator has given a step a new key.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import type { MeshOptions } from "../../../mod.ts";
import type { Flow, RunStatus, Workflows } from "../../../os/mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { failingBroker } from "./outbox_parts.ts";
import type { Part } from "./part.ts";
import type { Release } from "./release.ts";

const signals = { cancel: z.boolean() };

interface Hotel {
  /** Charges, waits for a cancellation, and then fails, which refunds the charge. */
  book(cents: number, flow: Flow<typeof signals>): Promise<void>;
}

interface HotelNode extends AsyncDisposable {
  readonly runs: Workflows<Hotel>;
  /** The step's key of each charge and each refund on this node, in their order. */
  readonly keys: readonly string[];
}

interface HotelOptions extends MeshOptions {
  /** Whether the outcome of the node's first charge is unknown. */
  readonly losesFirstCharge: boolean;
}

async function startHotel(muon: Release, { losesFirstCharge, ...options }: HotelOptions): Promise<HotelNode> {
  const { MuonError, Service, Workflow } = muon;
  const keys: string[] = [];
  @Service("hotel", muon.currentRuns)
  class Rooms implements Hotel {
    @Workflow({ input: z.number(), signals, retention: Infinity })
    async book(_cents: number, flow: Flow<typeof signals>): Promise<void> {
      await flow.step("charge", (_, { key }) => {
        if (keys.push(key) === 1 && losesFirstCharge) {
          throw new MuonError("aborted", "The outcome is unknown", { id: "muon.once" });
        }
      }, { undo: (_, _output, { stepKey }) => void keys.push(stepKey) });
      await flow.wait("stay", "cancel");
      throw new MuonError("failed_precondition", "The guest has canceled");
    }
  }
  const service = muon.createService(options).handle(Rooms);
  await service.start();
  return {
    runs: muon.workflows<Hotel>(service, "hotel"),
    keys,
    [Symbol.asyncDispose]: () => service[Symbol.asyncDispose](),
  };
}

async function reaches(run: { status(): Promise<RunStatus> }, state: RunStatus["state"]): Promise<void> {
  await until(async () => (await run.status()).state === state, { what: `the state ${state}` });
}

/** A waiting run whose charge has taken effect under its second key. */
export const RUN_WITH_NEW_KEY: Part = {
  since: "dc387ef8",
  async write(muon, options) {
    // This node must not publish the events which other parts have left in the store's outbox.
    const broker = failingBroker(muon, options);
    await using hotel = await startHotel(muon, { ...options, broker, losesFirstCharge: true });
    const run = hotel.runs.book("renewed");
    await run.start(100);
    await reaches(run, "blocked");
    await run.resume({ noEffect: true });
    await reaches(run, "waiting");
    assert.equal(new Set(hotel.keys).size, 2);
    return { renewedCharge: hotel.keys[1] };
  },
  async check(muon, options, { renewedCharge }) {
    await using hotel = await startHotel(muon, { ...options, losesFirstCharge: false });
    const run = hotel.runs.book("renewed");
    await run.send("cancel", true);
    await reaches(run, "failed");
    assert.deepEqual([hotel.keys, (await run.status()).version], [[renewedCharge], 1]);
  },
};
