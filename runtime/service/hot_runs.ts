/**
 * Support for `bun --hot`, where saving a file evaluates all modules again in the same process. A new call of `run`
 * then stops and replaces the runs of the same service from earlier evaluations.
 *
 * @module
 */

import type { Logger } from "../base/log/log.ts";
import type { System } from "../base/system/platform.ts";
import { sharedBy } from "../base/util/shared.ts";

/** A call of `run` or `runGateway`. */
export interface HotRun {
  /**
   * Identifies the evaluation of the modules that made this call. Runs of the same evaluation do not replace each
   * other, because a program may start a service twice on purpose.
   */
  readonly evaluation: object;
  /** The names of the services of this run. */
  readonly services: readonly (string | undefined)[];
  /** Set before this run is stopped because a later run replaces it. */
  isReplaced?: boolean;
  /** Whether a process signal has asked this run to stop. */
  isInterrupted(): boolean;
  /** Stops this run. Never rejects. */
  stop(): Promise<unknown>;
}

/**
 * Warns, once per process, that a top-level `await run(…)` keeps Bun from loading changes. The warning is
 * unconditional, because `run` cannot see whether its caller awaits it.
 */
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
  const earlierRuns = [...runs].filter(({ evaluation, services }) =>
    evaluation !== run.evaluation && services.some((name) => run.services.includes(name))
  );
  runs.add(run);
  for (const earlierRun of earlierRuns) earlierRun.isReplaced = true;
  // Leave the earlier runs in the set while they stop, so that the run of yet another save also waits for their ports.
  await Promise.all(earlierRuns.map(({ stop }) => stop()));
  // Exit if a signal has stopped the earlier run. Bun delays a reload until a top-level `await run` has ended, so this
  // run may be starting only because of that signal.
  if (earlierRuns.some(({ isInterrupted }) => isInterrupted())) platform.exit();
  for (const earlierRun of earlierRuns) runs.delete(earlierRun);
}
