/**
 * The runs that have format 2: they have restarted, have children, or belong to an account.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import type { CallOptions, MeshOptions } from "../../../mod.ts";
import type { Flow, RunStatus, Workflows } from "../../../os/mod.ts";
import { realLimit, until } from "../../../testing/conformance/real_time.ts";
import { failingBroker } from "./outbox_parts.ts";
import type { Part } from "./part.ts";
import type { Release } from "./release.ts";

/** How long a reader waits for the result of a run, in ms. A run that is not understood never ends. */
const PATIENCE = realLimit(60_000);

const signals = { points: z.number() };
type PointsFlow = Flow<typeof signals>;

interface Club {
  /** Adds a signal to the total, and restarts. The signal 0 ends the run. */
  collect(total: number, flow: PointsFlow): Promise<unknown>;
  /** Calls `play`, and calls it again with the result. */
  match(start: number, flow: PointsFlow): Promise<unknown>;
  /** Returns its input plus a signal. */
  play(start: number, flow: PointsFlow): Promise<unknown>;
  /** The same, in a run of the caller's account. */
  redeem(start: number, flow: PointsFlow): Promise<unknown>;
}

interface ClubNode extends AsyncDisposable {
  readonly runs: Workflows<Club>;
  /** The keys of the steps that have run on this node or were undone there, by `WORKFLOW begin INPUT` or `… undo INPUT`. */
  readonly keys: ReadonlyMap<string, string>;
}

async function startClub(muon: Release, options: MeshOptions): Promise<ClubNode> {
  const { Service, Workflow } = muon;
  const keys = new Map<string, string>();
  const declared = { input: z.number(), output: z.unknown(), signals, retention: Infinity };
  async function addSignal(workflow: string, start: number, flow: Flow<typeof signals>): Promise<number> {
    await flow.step("begin", (_, { key }) => void keys.set(`${workflow} begin ${start}`, key), {
      undo: (_, _output, { stepKey }) => void keys.set(`${workflow} undo ${start}`, stepKey),
    });
    return start + (await flow.wait("next", "points")).data;
  }
  @Service("club")
  class Points implements Club {
    @Workflow(declared)
    async collect(total: number, flow: PointsFlow): Promise<unknown> {
      const sum = await addSignal("collect", total, flow);
      return sum === total ? total : flow.restart(sum);
    }

    @Workflow(declared)
    async match(start: number, flow: PointsFlow): Promise<unknown> {
      return await flow.call("second half", "play", await flow.call("first half", "play", start));
    }

    @Workflow(declared)
    play(start: number, flow: PointsFlow): Promise<unknown> {
      return addSignal("play", start, flow);
    }

    @Workflow({ ...declared, perAccount: true })
    redeem(start: number, flow: PointsFlow): Promise<unknown> {
      return addSignal("redeem", start, flow);
    }
  }
  const service = muon.createService(options).handle(Points);
  await service.start();
  return {
    runs: muon.workflows<Club>(service, "club"),
    keys,
    [Symbol.asyncDispose]: () => service[Symbol.asyncDispose](),
  };
}

/** Starts a node that does not publish the events which other parts have left in the store's outbox. */
function startWriter(muon: Release, options: MeshOptions): Promise<ClubNode> {
  return startClub(muon, { ...options, broker: failingBroker(muon, options) });
}

/** Waits until a run waits in the task of this name, after so many restarts. Returns that task. */
async function waitsIn(
  run: { status(): Promise<RunStatus> },
  { task, restarts = 0 }: { readonly task: string; readonly restarts?: number },
): Promise<RunStatus["open"][number]> {
  return await until(async () => {
    const status = await run.status();
    const isThere = status.state === "waiting" && (status.restarts ?? 0) === restarts;
    return isThere ? status.open.find(({ name }) => name === task) : undefined;
  }, { what: `the task ${task}` });
}

/** Two runs that have taken a signal and restarted. The reader lets one go on, and cancels the other. */
export const RESTARTED: Part = {
  since: "793fbd99",
  async write(muon, options) {
    await using club = await startWriter(muon, options);
    for (const [id, total] of Object.entries({ kept: 10, unwanted: 20 })) {
      const run = club.runs.collect(id);
      await run.start(total);
      await run.send("points", 1, { idempotencyKey: "first" });
      await waitsIn(run, { task: "next", restarts: 1 });
    }
    return { restartedKey: club.keys.get("collect begin 21") };
  },
  async check(muon, options, { restartedKey }) {
    await using club = await startClub(muon, options);
    const [kept, unwanted] = [club.runs.collect("kept"), club.runs.collect("unwanted")];
    // A start is compared with the input of the first round, and the signal of that round counts once.
    await kept.start(10);
    await assert.rejects(kept.start(11), { status: "already_exists" });
    await kept.send("points", 1, { idempotencyKey: "first" });
    for (const points of [5, 0]) await kept.send("points", points);
    assert.deepEqual([await kept.result({ timeout: PATIENCE }), (await kept.status()).restarts], [16, 2]);
    await unwanted.cancel();
    await assert.rejects(unwanted.result({ timeout: PATIENCE }), { status: "canceled" });
    assert.deepEqual([...club.keys.keys()], ["collect begin 16", "collect undo 21"]);
    assert.equal(club.keys.get("collect undo 21"), restartedKey);
  },
};

/** A parent that has the result of one child and waits for the next, and a parent that the reader cancels. */
export const CHILDREN: Part = {
  since: "793fbd99",
  async write(muon, options) {
    await using club = await startWriter(muon, options);
    const { match, play } = club.runs;
    const childOf = async (parent: string, task: string): Promise<string> => {
      const { id } = (await waitsIn(match(parent), { task })).child!;
      await waitsIn(play(id), { task: "next" });
      return id;
    };
    await match("kept").start(10);
    await play(await childOf("kept", "first half")).send("points", 1);
    await match("unwanted").start(20);
    return {
      keptChild: await childOf("kept", "second half"),
      unwantedChild: await childOf("unwanted", "first half"),
    };
  },
  async check(muon, options, { keptChild = "", unwantedChild = "" }) {
    await using club = await startClub(muon, options);
    const { match, play } = club.runs;
    await play(keptChild).send("points", 5);
    assert.equal(await match("kept").result({ timeout: PATIENCE }), 16);
    await match("unwanted").cancel();
    for (const run of [match("unwanted"), play(unwantedChild)]) {
      await assert.rejects(run.result({ timeout: PATIENCE }), { status: "canceled" });
    }
    assert.deepEqual([...club.keys.keys()], ["play undo 20"]);
  },
};

/** Returns the options of a call that a gateway has authenticated. */
function as(account: string): CallOptions {
  return { metadata: { "muon-account": account }, timeout: PATIENCE };
}

/** The runs of two accounts, with the same id. */
export const RUNS_OF_ACCOUNTS: Part = {
  since: "793fbd99",
  async write(muon, options) {
    await using club = await startWriter(muon, options);
    for (const [account, start] of Object.entries({ ada: 10, bob: 20 })) {
      await club.runs.redeem("voucher").start(start, as(account));
      await waitsIn(club.runs.redeem("voucher", { account }), { task: "next" });
    }
    return {};
  },
  async check(muon, options) {
    await using club = await startClub(muon, options);
    const run = club.runs.redeem("voucher");
    await assert.rejects(run.status(as("cleo")), { status: "not_found" });
    await assert.rejects(run.send("points", 9, as("cleo")), { status: "not_found" });
    for (const [account, total] of Object.entries({ ada: 11, bob: 21 })) {
      await run.send("points", 1, as(account));
      assert.equal(await run.result(as(account)), total);
    }
    assert.deepEqual([...club.keys.keys()], [], "a step has run again");
  },
};
