/**
 * Logs the `MUON_*` variables that have no effect on a service.
 *
 * @module
 */

import type { TrackedVariables } from "../config/unknown_variables.ts";
import type { Clock } from "../system/clock.ts";
import type { Logger } from "../system/log.ts";

/** How long resources that are not in `uses` have to read their settings, in ms. */
const FIRST_USE = 60_000;

/** Warns of the variables whose names are almost known names. */
export function warnOfMisspelt(variables: TrackedVariables, log: Logger): void {
  for (const warning of variables.takeMisspelt()) log.warn(warning);
}

/**
 * Lists the unread variables after a minute, or when the result is disposed before that. The line is no warning, because
 * services often share their environment.
 */
export function listUnreadLater(
  variables: TrackedVariables,
  { log, clock }: { readonly log: Logger; readonly clock: Clock },
): Disposable {
  const list = (): void => {
    timer.cancel();
    const unread = variables.takeUnread();
    if (unread.length > 0) {
      log.info("this process has not read these variables so far", { variables: unread });
    }
  };
  const timer = clock.after(FIRST_USE, list);
  return { [Symbol.dispose]: list };
}
