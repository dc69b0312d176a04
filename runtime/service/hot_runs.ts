/**
 * Under `bun --hot`, a saved file evaluates all modules again in the same process. A `run` then replaces the runs of the same
 * service that earlier evaluations have begun.
 *
 * @module
 */

import type { Logger } from "../system/log.ts";
import type { System } from "../system/platform.ts";
import { sharedBy } from "../util/shared.ts";

/** A call of `run` or `runGateway`. */
export interface HotRun {
  /** The same for the runs of one evaluation, which may start a service twice on purpose. */
  readonly evaluation: object;
  /** The names of its services. */
  readonly services: readonly (string | undefined)[];
  /** Set before it is stopped for a later run. */
  isReplaced?: boolean;
  /** Whether a signal has asked it to stop. */
  isInterrupted(): boolean;
  /** Stops it. Never rejects. */
  stop(): Promise<unknown>;
}

/** Warns once in a process. A `run` cannot see whether its caller awaits it. */
export function warnOfHeldChanges({ clock }: System, log: Logger): void {
  sharedBy(clock, "hot warning", () => {
    log.warn(
      "under bun --hot, changes will not be loaded while await run(…) waits at the top level of a module; " +
        "use bun --watch or muon dev",
    );
    return {};
  });
}

/** Stops the runs that a new run replaces. */
export async function replaceEarlierRuns({ clock, platform }: System, run: HotRun): Promise<void> {
  const runs = sharedBy(clock, "hot runs", () => new Set<HotRun>());
  const earlier = [...runs].filter(({ evaluation, services }) =>
    evaluation !== run.evaluation && services.some((name) => run.services.includes(name))
  );
  runs.add(run);
  for (const replaced of earlier) replaced.isReplaced = true;
  // They stay listed meanwhile, so that the run of a further save waits for their ports, too.
  await Promise.all(earlier.map(({ stop }) => stop()));
  // Bun holds a save back until a top-level `await run` has ended.
  if (earlier.some(({ isInterrupted }) => isInterrupted())) platform.exit();
  for (const replaced of earlier) runs.delete(replaced);
}
