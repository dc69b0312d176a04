/**
 * The pauses of queues and workflows, the last error of an event, and the progress of a run.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import type { Mesh, MeshOptions } from "../../../mod.ts";
import type { Flow, Workflows } from "../../../os/mod.ts";
import type { Broker } from "../../../runtime/broker/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { failingBroker } from "./outbox_parts.ts";
import { LONG, order, type Part } from "./part.ts";
import { outputOf, type Release } from "./release.ts";

/** A paused queue with an event that waits for its retry, and one that was published during the pause. */
export const PAUSED_QUEUE: Part = {
  since: "c3e17bbc",
  async write(muon, options) {
    const fail = (): never => {
      throw new Error("the endpoint is down");
    };
    await using service = muon.createService({ ...options, name: "hooks" })
      .subscribe("hooked", fail, { queue: "hooks", retry: { backoff: LONG, maxBackoff: LONG } });
    await service.start();
    const queue = service.queue("hooked", "hooks");
    await service.publish("hooked", order(1));
    await until(async () => (await queue.waiting()).events[0]?.lastError !== undefined, {
      what: "the retry",
    });
    await queue.pause();
    await service.stop();
    await using mesh = await muon.connect(options);
    await mesh.publish("hooked", order(2));
    return {};
  },
  async check(muon, options) {
    const received: unknown[] = [];
    await using service = muon.createService({ ...options, name: "hooks" })
      .subscribe("hooked", (event) => void received.push(event), { queue: "hooks" });
    await service.start();
    const queue = service.queue("hooked", "hooks");
    const { events } = await queue.waiting();
    assert.deepEqual(events.map(({ attempts }) => attempts), [1, 0]);
    assert.match(events[0]!.lastError!, /the endpoint is down/);
    // No public method says whether a queue is paused.
    const states = await (service as unknown as { readonly broker: Broker }).broker.queues!();
    assert.equal(states.find(({ topic }) => topic === "hooked")?.paused, true);
    assert.deepEqual(received, []);
    await queue.resume();
    await until(() => received.length > 0, { what: "the event of the pause" });
    assert.deepEqual(received, [order(2)]);
  },
};

const signals = { approval: z.void() };
const ENCODE = { service: "films", workflow: "encode" };

interface Films {
  /** Reports its frames as its progress, and waits for an approval. */
  encode(frames: number, flow: Flow<typeof signals>): Promise<void>;
}

async function startFilms(muon: Release, options: MeshOptions): Promise<Mesh & AsyncDisposable> {
  const { Service, Workflow } = muon;
  @Service("films")
  class Studio implements Films {
    @Workflow({ input: z.number(), signals, retention: Infinity })
    async encode(frames: number, flow: Flow<typeof signals>): Promise<void> {
      await flow.step("frames", (ctx) => muon.reportProgress(ctx, { frames }));
      await flow.wait("review", "approval");
    }
  }
  const service = muon.createService(options).handle(Studio);
  await service.start();
  return service;
}

/** A paused workflow with a run that has a progress, and has got its signal during the pause. */
export const PAUSED_WORKFLOW: Part = {
  since: "c3e17bbc",
  async write(muon, options) {
    // This node must not publish the events which other parts have left in the store's outbox.
    const writer = { ...options, broker: failingBroker(muon, options) };
    {
      await using service = await startFilms(muon, writer);
      const run = runOf(muon, service);
      await run.start(24);
      await until(async () => (await run.status()).state === "waiting", { what: "the wait" });
      await muon.pauseWorkflow(service, ENCODE);
    }
    await using service = await startFilms(muon, writer);
    await runOf(muon, service).send("approval");
    return {};
  },
  async check(muon, options) {
    await using service = await startFilms(muon, options);
    const run = runOf(muon, service);
    const updates = run.watch()[Symbol.asyncIterator]();
    const { queued, progress } = (await updates.next()).value;
    await updates.return?.();
    assert.deepEqual({ queued, progress }, { queued: true, progress: { frames: 24 } });
    assert.match(await outputOf(muon, options, ["workflows"]), /paused/);
    await muon.resumeWorkflow(service, ENCODE);
    await until(async () => (await run.status()).state === "done", { what: "the end of the run" });
  },
};

function runOf(muon: Release, mesh: Mesh): ReturnType<Workflows<Films>["encode"]> {
  return muon.workflows<Films>(mesh, "films").encode("first");
}
