/**
 * The parents and children that are in different services.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import type { Interceptor, MeshOptions } from "../../../mod.ts";
import type { Flow, RunStatus, Workflows } from "../../../os/mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { failingBroker } from "./outbox_parts.ts";
import type { Part } from "./part.ts";
import { outputOf, type Release } from "./release.ts";

const signals = { signed: z.string() };

interface Depot {
  /** Returns the output of a child that has the same id. */
  dispatch(input: void, flow: Flow): Promise<string>;
}

interface Courier {
  /** Returns the data of a signal. */
  carry(input: void, flow: Flow<typeof signals>): Promise<string>;
}

interface Node<T> extends AsyncDisposable {
  readonly runs: Workflows<T>;
}

async function startDepot(muon: Release, options: MeshOptions): Promise<Node<Depot>> {
  const { Service, Workflow } = muon;
  @Service("depot")
  class Parents implements Depot {
    @Workflow({ output: z.string(), retention: Infinity })
    dispatch(_: void, flow: Flow): Promise<string> {
      return flow.call("carry", muon.workflows<Courier>(flow, "courier").carry, undefined, { id: flow.id });
    }
  }
  const service = muon.createService(options).handle(Parents);
  await service.start();
  return { runs: muon.workflows<Depot>(service, "depot"), [Symbol.asyncDispose]: () => service.stop() };
}

/** Starts a node of the children. `loaded` has the id of each child that has begun on it. */
async function startCourier(
  muon: Release,
  options: MeshOptions,
  interceptors: readonly Interceptor[] = [],
): Promise<Node<Courier> & { readonly loaded: readonly string[] }> {
  const { Service, Workflow } = muon;
  const loaded: string[] = [];
  @Service("courier")
  class Children implements Courier {
    @Workflow({ output: z.string(), signals, retention: Infinity })
    async carry(_: void, flow: Flow<typeof signals>): Promise<string> {
      await flow.step("load", () => void loaded.push(flow.id));
      return (await flow.wait("signature", "signed")).data;
    }
  }
  const service = muon.createService({ ...options, interceptors }).handle(Children);
  await service.start();
  const runs = muon.workflows<Courier>(service, "courier");
  return { runs, loaded, [Symbol.asyncDispose]: () => service.stop() };
}

async function reaches(run: { status(): Promise<RunStatus> }, state: RunStatus["state"]): Promise<void> {
  // A child does not exist until its parent has started it.
  await until(async () => (await run.status().catch(() => undefined))?.state === state, { what: state });
}

/**
 * A parent with an open child, one that has no response to its start, and one whose child has ended and owes its notice.
 * A fourth has no response either, and its child has been deleted, so its call is closed.
 */
export const REMOTE_CHILDREN: Part = {
  since: "next",
  async write(muon, ownOptions) {
    // These nodes must not publish the events which other parts have left in the store's outbox.
    const options = { ...ownOptions, broker: failingBroker(muon, ownOptions) };
    const loseResponses: Interceptor = (next) => async (call) => {
      const output = await next(call);
      const { id, parent } = Object(call.input);
      if (parent === undefined || !["unconfirmed", "closed"].includes(id)) return output;
      throw new muon.MuonError("unavailable", "The response is lost");
    };
    await using courier = await startCourier(muon, options, [loseResponses]);
    {
      await using depot = await startDepot(muon, options);
      for (const id of ["open", "unconfirmed", "owed", "closed"]) {
        await depot.runs.dispatch(id).start();
        await reaches(courier.runs.carry(id), "waiting");
        await reaches(depot.runs.dispatch(id), "waiting");
      }
    }
    for (const id of ["owed", "closed"]) {
      await courier.runs.carry(id).send("signed", id);
      await reaches(courier.runs.carry(id), "done");
    }
    await outputOf(muon, options, ["workflows", "delete", "courier", "carry", "closed"]);
    return {};
  },
  async check(muon, options) {
    await using courier = await startCourier(muon, options);
    await using depot = await startDepot(muon, options);
    for (const id of ["owed", "open", "unconfirmed"]) {
      if (id !== "owed") await courier.runs.carry(id).send("signed", id);
      await reaches(depot.runs.dispatch(id), "done");
      assert.equal(await depot.runs.dispatch(id).result(), id);
    }
    await reaches(depot.runs.dispatch("closed"), "blocked");
    assert.match((await depot.runs.dispatch("closed").status()).reason!, /has been deleted or lost/);
    assert.deepEqual(courier.loaded, []);
  },
};
