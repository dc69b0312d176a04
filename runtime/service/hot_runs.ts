/**
 * Under `bun --hot`, a saved file evaluates all modules again in the same process. A `run` then replaces the runs of the same
 * service that earlier evaluations have begun.
 *
 * @module
 */

import type { Clock } from "../system/clock.ts";
import { sharedBy } from "../util/shared.ts";

/** A call of `run`. */
interface HotRun {
  /** The same for the runs of one evaluation, which may start a service twice on purpose. */
  readonly evaluation: object;
  /** The names of its services. */
  readonly services: readonly (string | undefined)[];
  /** Stops it. */
  stop(): Promise<unknown>;
}

/** Stops the runs that a new run replaces. */
export async function replaceEarlierRuns(clock: Clock, run: HotRun): Promise<void> {
  const runs = sharedBy(clock, "hot runs", () => new Set<HotRun>());
  const earlier = [...runs].filter(({ evaluation, services }) =>
    evaluation !== run.evaluation && services.some((name) => run.services.includes(name))
  );
  runs.add(run);
  // They stay listed meanwhile, so that the run of a further save waits for their ports, too.
  await Promise.all(earlier.map(({ stop }) => stop()));
  for (const replaced of earlier) runs.delete(replaced);
}
