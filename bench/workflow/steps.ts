/**
 * The work of every variant: runs of ten empty steps, each started and awaited by its caller.
 *
 * @module
 */
import { load } from "../load.ts";

/** Number of steps in a run. */
export const STEPS = 10;

/** Measures runs. `run` starts a run with an id and a number, whose steps each add 1, and returns its output. */
export function measureRuns(run: (id: string, from: number) => Promise<number>): Promise<void> {
  let started = 0;
  return load(async (from) => {
    const output = await run(`run-${started++}`, from);
    if (output !== from + STEPS) throw new Error(`wrong output: ${output}`);
  });
}
