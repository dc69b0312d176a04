/**
 * The runs whose steps have a time limit, or were tried early.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import type { MeshOptions } from "../../../mod.ts";
import type { Flow, RunStatus, Workflows } from "../../../os/mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { failingBroker } from "./outbox_parts.ts";
import { LONG, type Part } from "./part.ts";
import type { Release } from "./release.ts";

const Retry = z.object({ for: z.number().optional(), attempts: z.number().optional() });

interface Till {
  /** Charges with these options, in a step whose back-off outlasts each fixture. */
  pay(retry: z.infer<typeof Retry>, flow: Flow): Promise<void>;
}

interface TillNode extends AsyncDisposable {
  readonly runs: Workflows<Till>;
  /** The number of each attempt on this node. All attempts fail. */
  readonly attempts: readonly number[];
  /** When each attempt began, on the node's clock. */
  readonly times: readonly number[];
}

async function startTill(muon: Release, options: MeshOptions): Promise<TillNode> {
  const { Service, Workflow } = muon;
  const attempts: number[] = [];
  const times: number[] = [];
  @Service("till", muon.currentRuns)
  class Payments implements Till {
    @Workflow({ input: Retry, retention: Infinity })
    async pay(retry: z.infer<typeof Retry>, flow: Flow): Promise<void> {
      await flow.step("charge", (_, { attempt }) => {
        attempts.push(attempt);
        times.push(Math.floor(options.system?.clock.wall() ?? Date.now()));
        throw new Error("The bank is down");
      }, { retry, retryAfter: () => LONG });
    }
  }
  const service = muon.createService(options).handle(Payments);
  await service.start();
  return {
    runs: muon.workflows<Till>(service, "till"),
    attempts,
    times,
    [Symbol.asyncDispose]: () => service[Symbol.asyncDispose](),
  };
}

/** Waits until a node has made a number of attempts, and the run has then reached a state. */
async function reaches(
  { runs, attempts, times }: TillNode,
  { id, state, count }: Pick<RunStatus, "id" | "state"> & { readonly count: number },
): Promise<void> {
  await until(async () => {
    if (attempts.length < count) return false;
    const { state: currentState, open } = await runs.pay(id).status();
    // A resumed run keeps its state until the attempt is recorded, which gives the step a new `until`.
    return currentState === state && open[0]?.until !== undefined && open[0].until >= times.at(-1)!;
  }, { what: `the state ${state} after ${count} attempts` });
}

/** A run that is blocked because the time limit of its step is over, and that was resumed once. */
export const RUN_WITH_TIME_LIMIT: Part = {
  since: "next",
  async write(muon, options) {
    // This node must not publish the events which other parts have left in the store's outbox.
    await using till = await startTill(muon, { ...options, broker: failingBroker(muon, options) });
    await till.runs.pay("expired").start({ for: 2_000 });
    await reaches(till, { id: "expired", state: "blocked", count: 1 });
    await till.runs.pay("expired").resume();
    await reaches(till, { id: "expired", state: "blocked", count: 2 });
    return {};
  },
  async check(muon, options) {
    await using till = await startTill(muon, options);
    assert.match((await till.runs.pay("expired").status()).reason!, /^Only resume repeats .* bank is down/);
    await till.runs.pay("expired").resume();
    await reaches(till, { id: "expired", state: "blocked", count: 1 });
    assert.deepEqual(till.attempts, [3]);
  },
};

/** A run whose step has one of two attempts left, after `resume` has tried it during its back-off. */
export const RUN_TRIED_EARLY: Part = {
  since: "next",
  async write(muon, options) {
    await using till = await startTill(muon, { ...options, broker: failingBroker(muon, options) });
    await till.runs.pay("early").start({ attempts: 2 });
    await reaches(till, { id: "early", state: "waiting", count: 1 });
    await till.runs.pay("early").resume();
    await reaches(till, { id: "early", state: "waiting", count: 2 });
    return {};
  },
  async check(muon, options) {
    await using till = await startTill(muon, options);
    await till.runs.pay("early").resume();
    await reaches(till, { id: "early", state: "waiting", count: 1 });
    assert.deepEqual(till.attempts, [2]);
  },
};
