/**
 * A world for workflows on the store `sqlite`.
 *
 * @module
 */

import assert from "node:assert/strict";
import { connect, createService } from "../../mod.ts";
import type { Simulation } from "../../testing.ts";
import { checkRun, drive, endOf, type Note, ordersWith } from "../workflows/scenario.ts";
import { causeFaults, spread } from "./faults.ts";

const RUNS = 15;
const KEYS = 3;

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
    const together = ends.filter(({ id, ended }) =>
      Number(id) % KEYS === Number(end.id) % KEYS && began.get(id) <= time && time < ended!
    );
    assert.ok(together.length <= 2, `The runs ${together.map(({ id }) => id)} of one key ran together`);
  }
}
