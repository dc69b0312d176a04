/**
 * Random faults for the worlds.
 *
 * @module
 */

import type { SimulatedProcess, Simulation } from "../../../testing.ts";

/** A kind of fault. */
export type Fault = "crash" | "block" | "partition" | "forget";

/** Causes faults for `duration` ms, for each process one at a time. Resolves when all have ended. */
export async function causeFaults(
  sim: Simulation,
  { victims, faults, duration }: {
    readonly victims: readonly SimulatedProcess[];
    readonly faults: readonly Fault[];
    readonly duration: number;
  },
): Promise<void> {
  const end = sim.elapsed + duration;
  await Promise.all(victims.map(async (victim) => {
    while (true) {
      // Short pauses hit a process while it starts.
      await sim.sleep(sim.between(0, sim.pick([40, duration / 3, duration / 2])));
      if (sim.elapsed >= end) return;
      const fault = sim.pick(faults);
      const length = sim.between(0, sim.pick([50, 1_000, duration]));
      if (fault === "crash") victim.crash();
      if (fault === "block") victim.block(length);
      if (fault === "forget") sim.forgetConnections(victim.name);
      const heal = fault === "partition" ? sim.partition(victim.name) : undefined;
      await sim.sleep(length);
      heal?.();
      if (fault === "crash") victim.restart();
    }
  }));
}

/** Starts `count` tasks at random times within `duration` ms, and waits for them. */
export async function spread(
  sim: Simulation,
  { count, duration }: { readonly count: number; readonly duration: number },
  task: (index: number) => Promise<void>,
): Promise<void> {
  const times = Array.from({ length: count }, () => sim.between(0, duration)).sort((a, b) => a - b);
  await Promise.all(times.map((time, index) => sim.sleep(time).then(() => task(index))));
}
