/**
 * Runs the method of a workflow in separate ticks of the event loop.
 *
 * @module
 */

import type { Logger } from "../../../runtime/base/log/log.ts";
import type { EngineDependencies } from "../internal/dependencies.ts";
import type { ReplayOptions } from "../replay/replay.ts";

/**
 * Returns a function that runs the method for one tick, and logs unhandled rejections where the platform can contain
 * them. A helper of the method may fail days before the method awaits it, and that must not crash the process in every
 * replay.
 */
export function createMethodTickRunner(
  { system: { platform }, nextTurn }: EngineDependencies,
  log: Logger,
): ReplayOptions["runInOwnTick"] {
  const reportRejection = (error: unknown): void =>
    log.warn("a promise was rejected before it was awaited", { error });
  return (continueMethod) => {
    if (platform.containRejections !== undefined) {
      return platform.containRejections(continueMethod, { endOfTurn: nextTurn, report: reportRejection });
    }
    continueMethod();
    return nextTurn();
  };
}
