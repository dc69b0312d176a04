/**
 * The runs of a workflow in a store, and the journal that an operator exports.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import type { MeshOptions } from "../../../mod.ts";
import type { Flow, RunStatus } from "../../../os/mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { failingBroker } from "./outbox_parts.ts";
import { Order, order, type Part } from "./part.ts";
import { DAY, outputOf, type Release } from "./release.ts";

const signals = { paid: Order };

/** What the steps and the undo do. `name` has the id of the run and the name of the step. */
type Work = (name: string, key: string) => void;

interface Run {
  start(customer: string): PromiseLike<unknown>;
  send(signal: "paid", data: Order): PromiseLike<unknown>;
  cancel(): PromiseLike<unknown>;
  status(): PromiseLike<RunStatus>;
  result(): PromiseLike<unknown>;
}

/** A node of the service `shipping`. */
export interface Shipping extends AsyncDisposable {
  readonly implementation: object;
  run(id: string): Run;
  /** Waits until a run waits in the task of this name. */
  waitsIn(id: string, task: string): Promise<unknown>;
}

/** Starts a node whose workflow reserves, waits for a payment, and ships. Each customer has one run at a time. */
export async function startShipping(muon: Release, options: MeshOptions, work: Work): Promise<Shipping> {
  const { Service, Workflow } = muon;
  @Service("shipping")
  class Parcels {
    @Workflow({
      input: z.string(),
      output: z.unknown(),
      signals,
      retention: Infinity,
      limit: { by: (customer) => customer, runs: 1 },
    })
    async ship(_customer: string, flow: Flow<typeof signals>): Promise<unknown> {
      const shelf = await flow.step("reserve", (_, { key }) => {
        work(`${flow.id} reserve`, key);
        return 900n;
      }, {
        retry: { backoff: DAY, maxBackoff: DAY },
        undo: (_, output, { stepKey }) => work(`${flow.id} release ${output}`, stepKey),
      });
      if (flow.id === "sleeping") await flow.sleep("pause", DAY);
      const { data: paid } = await flow.wait("payment", "paid");
      await flow.step("ship", (_, { key }) => work(`${flow.id} ship`, key));
      return { shelf, paid };
    }
  }
  const service = muon.createService(options).handle(Parcels);
  await service.start();
  const run = (id: string): Run => muon.workflows<Parcels>(service, "shipping").ship(id);
  return {
    implementation: Parcels,
    run,
    waitsIn: (id, task) =>
      until(async () => {
        const { state, open } = await run(id).status();
        return state === "waiting" && open.some(({ name }) => name === task);
      }, { what: `the task ${task} of the run ${id}` }),
    [Symbol.asyncDispose]: () => service[Symbol.asyncDispose](),
  };
}

/** Runs that sleep with an unread signal, wait, retry a step, queue behind a limit, or are done. Also an exported journal. */
export const RUNS: Part = {
  since: "eefecb9",
  async write(muon, options) {
    const keys = new Map<string, string>();
    const broker = failingBroker(muon, options);
    await using shipping = await startShipping(muon, { ...options, broker }, (name, key) => {
      keys.set(name, key);
      if (name === "retrying reserve") throw new muon.MuonError("unavailable", "The warehouse is away");
    });
    const { run, waitsIn } = shipping;
    const tasks = {
      done: "payment",
      sleeping: "pause",
      waiting: "payment",
      unwanted: "payment",
      retrying: "reserve",
    };
    for (const [id, task] of Object.entries(tasks)) {
      await run(id).start(`customer of ${id}`);
      await waitsIn(id, task);
    }
    await run("queued").start("customer of waiting");
    for (const id of ["done", "sleeping"]) await run(id).send("paid", order(1));
    await run("done").result();
    return {
      retriedKey: keys.get("retrying reserve"),
      undoneKey: keys.get("unwanted reserve"),
      journal: await outputOf(muon, options, ["workflows", "export", "shipping", "ship", "waiting"]),
    };
  },
  async check(muon, options, { retriedKey, undoneKey, journal = "" }) {
    const keys = new Map<string, string>();
    await using shipping = await startShipping(muon, options, (name, key) => void keys.set(name, key));
    const { run, implementation } = shipping;
    for (const id of ["done", "sleeping"]) {
      assert.deepEqual(await run(id).result(), { shelf: 900n, paid: order(1) });
    }
    assert.ok(!keys.has("queued reserve"), "a run has passed the limit of its customer");
    for (const id of ["waiting", "retrying", "queued"]) {
      await run(id).send("paid", order(2));
      assert.deepEqual(await run(id).result(), { shelf: 900n, paid: order(2) });
    }
    await run("unwanted").cancel();
    await until(async () => (await run("unwanted").status()).state === "canceled", { what: "the undo" });
    assert.deepEqual([...keys.keys()].sort(), [
      "queued reserve",
      "queued ship",
      "retrying reserve",
      "retrying ship",
      "sleeping ship",
      "unwanted release 900",
      "waiting ship",
    ]);
    assert.equal(keys.get("retrying reserve"), retriedKey);
    assert.equal(keys.get("unwanted release 900"), undoneKey);
    assert.deepEqual(await muon.replay(implementation, JSON.parse(journal)), ["payment"]);
  },
};
