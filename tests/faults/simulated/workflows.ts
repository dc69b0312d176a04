/**
 * Worlds for workflows on the store `sqlite`.
 *
 * @module
 */

import assert from "node:assert/strict";
import { connect, createService } from "../../../mod.ts";
import type { Simulation } from "../../../testing.ts";
import { checkLedger, type Effect, keepLedger, ledgersWith } from "../../os/workflows/ledgers.ts";
import { checkRun, drive, endOf, type Note, ordersWith } from "../../os/workflows/scenario.ts";
import { causeFaults, spread } from "./faults.ts";

const RUNS = 15;
const KEYS = 3;
const LEDGERS = 4;

/** Nodes crash and hang. Every run ends as it should, with one history, and no key has more runs than its limit. */
export async function workflowRuns(sim: Simulation): Promise<void> {
  const notes: Note[] = [];
  const began = new Map();
  const note = (attempt: Note) => {
    notes.push(attempt);
    if (!began.has(attempt.id)) began.set(attempt.id, sim.clock.wall());
    sim.note(`run ${attempt.id}: ${attempt.name}`);
  };
  const nodes = ["a", "b"].map((name) =>
    sim.spawn(
      name,
      (system) =>
        createService({ system, broker: "memory" }).handle(
          ordersWith(system, { note, lease: 1_000, keys: KEYS }),
        ).start(),
    )
  );
  await Promise.all(nodes.map(({ result }) => result));
  const mesh = await sim.spawn("shop", (system) => connect({ system, broker: "memory" })).result;
  const duration = sim.pick([600, 3_000]);
  await Promise.all([
    causeFaults(sim, { victims: nodes, faults: ["crash", "block"], duration: 2 * duration }),
    spread(sim, { count: RUNS, duration }, (n) => drive(mesh, sim, n)),
  ]);
  const ends = [];
  for (let n = 0; n < RUNS; n++) ends.push(await endOf(mesh, sim, n));
  for (const end of ends) {
    checkRun(end, notes.filter(({ id }) => id === end.id));
    const time = began.get(end.id);
    const together: typeof ends = ends.filter(({ id, ended }) =>
      Number(id) % KEYS === Number(end.id) % KEYS && began.get(id) <= time && time < ended!
    );
    assert.ok(together.length <= 2, `The runs ${together.map(({ id }) => id)} of one key ran together`);
  }
}

/**
 * Runs restart and have children, while nodes crash and hang. A release with a bug is rolled out, and later its fix. With the
 * help of an operator, each run ends as it would have without the bug.
 */
export async function badRelease(sim: Simulation): Promise<void> {
  const effects: Effect[] = [];
  const note = (effect: Effect) => {
    effects.push(effect);
    sim.note(`ledger ${effect.id}: ${effect.name} ${effect.entry}`);
  };
  let isBad = false;
  const nodes = ["a", "b"].map((name) =>
    sim.spawn(
      name,
      (system) =>
        createService({ system, broker: "memory" }).handle(ledgersWith(system, { note, lease: 1_000, isBad }))
          .start(),
    )
  );
  await Promise.all(nodes.map(({ result }) => result));
  const mesh = await sim.spawn("shop", (system) => connect({ system, broker: "memory" })).result;
  const deploy = async (bad: boolean, after: number) => {
    await sim.sleep(after);
    isBad = bad;
    for (const node of nodes) await sim.sleep(sim.between(0, 200)).then(() => node.restart());
  };
  const ends: Awaited<ReturnType<typeof keepLedger>>[] = [];
  await Promise.all([
    deploy(true, sim.between(0, 500)).then(() => deploy(false, sim.between(2_000, 4_000))),
    causeFaults(sim, { victims: nodes, faults: ["crash", "block"], duration: sim.pick([1_000, 8_000]) }),
    spread(
      sim,
      { count: LEDGERS, duration: 1_000 },
      async (n) => void ends.push(await keepLedger(mesh, sim, n)),
    ),
  ]);
  for (const end of ends) {
    sim.note(`ledger ${end.id}: ${end.retries} retries, ${end.resumes} resumes`);
    checkLedger(end, effects.filter(({ id }) => id === end.id));
  }
}
