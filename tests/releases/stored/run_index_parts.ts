/**
 * The index that finds runs by their state and their start.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import type { MeshOptions } from "../../../mod.ts";
import type { Flow, Workflows } from "../../../os/mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { failingBroker } from "./outbox_parts.ts";
import type { Part } from "./part.ts";
import { outputOf, type Release } from "./release.ts";

const signals = { verdict: z.boolean() };

interface Reviews {
  /** Waits for a verdict, and fails if it is negative. */
  review(pages: number, flow: Flow<typeof signals>): Promise<void>;
}

interface ReviewsNode extends AsyncDisposable {
  readonly runs: Workflows<Reviews>;
  /** Returns the ids that `muon workflows` lists with these flags. */
  list(...flags: string[]): Promise<string[]>;
}

async function startReviews(muon: Release, options: MeshOptions): Promise<ReviewsNode> {
  const { MuonError, Service, Workflow } = muon;
  @Service("reviews")
  class Editors implements Reviews {
    @Workflow({ input: z.number(), signals, retention: Infinity })
    async review(_pages: number, flow: Flow<typeof signals>): Promise<void> {
      const { data: isAccepted } = await flow.wait("reading", "verdict");
      if (!isAccepted) throw new MuonError("failed_precondition", "The paper is rejected");
    }
  }
  const service = muon.createService(options).handle(Editors);
  await service.start();
  return {
    runs: muon.workflows<Reviews>(service, "reviews"),
    async list(...flags) {
      const table = await outputOf(muon, options, ["workflows", "reviews", "review", ...flags]);
      return table.match(/^paper\d/gm) ?? [];
    },
    [Symbol.asyncDispose]: () => service[Symbol.asyncDispose](),
  };
}

/** A run that is done, one that has failed, and two that wait. A list has brought the index up to date. */
export const RUN_INDEX: Part = {
  since: "d7ac3eb1",
  async write(muon, options) {
    // This node must not publish the events which other parts have left in the store's outbox.
    await using reviews = await startReviews(muon, { ...options, broker: failingBroker(muon, options) });
    const { review } = reviews.runs;
    for (const id of ["paper4", "paper3", "paper2", "paper1"]) {
      await review(id).start(12);
      await until(async () => (await review(id).status()).state === "waiting", { what: `the wait of ${id}` });
    }
    await review("paper4").send("verdict", true);
    await review("paper4").result();
    await review("paper3").send("verdict", false);
    await assert.rejects(review("paper3").result(), { status: "failed_precondition" });
    assert.deepEqual(await reviews.list("--latest"), ["paper1", "paper2", "paper3", "paper4"]);
    return {};
  },
  async check(muon, options) {
    await using reviews = await startReviews(muon, options);
    assert.deepEqual(await reviews.list("--state", "waiting"), ["paper1", "paper2"]);
    await reviews.runs.review("paper2").send("verdict", true);
    await reviews.runs.review("paper2").result();
    await reviews.runs.review("paper5").start(12);
    assert.deepEqual(await reviews.list("--state", "done"), ["paper2", "paper4"]);
    assert.deepEqual(await reviews.list("--state", "failed"), ["paper3"]);
    assert.deepEqual(await reviews.list("--latest"), ["paper5", "paper1", "paper2", "paper3", "paper4"]);
  },
};
