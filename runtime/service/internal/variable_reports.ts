/**
 * Logs the `MUON_*` variables and the keys of the option `settings` that have no effect on a service.
 *
 * @module
 */

import type { Settings } from "../../config/settings.ts";
import type { Clock } from "../../base/system/clock.ts";
import type { Logger } from "../../base/log/log.ts";

/**
 * How long after the start the unread variables are listed, in ms. This gives resources that are not in `uses` time to
 * read their settings.
 */
const UNREAD_REPORT_DELAY = 60_000;

/**
 * Logs the unread variables after a minute, or earlier if the returned object is disposed. The log line is not a
 * warning, because several services often share one environment.
 */
export function listUnreadLater(
  { variables, inCode }: Pick<Settings, "variables" | "inCode">,
  { log, clock }: { readonly log: Logger; readonly clock: Clock },
): Disposable {
  let hasLogged = false;
  const logUnreadVariables = (): void => {
    timer.cancel();
    const settings = hasLogged ? [] : inCode.unread();
    hasLogged = true;
    if (settings.length > 0) log.info("this service has not read these settings so far", { settings });
    const unreadVariables = variables.takeUnread();
    if (unreadVariables.length > 0) {
      log.info("this process has not read these variables so far", { variables: unreadVariables });
    }
  };
  const timer = clock.after(UNREAD_REPORT_DELAY, logUnreadVariables);
  return { [Symbol.dispose]: logUnreadVariables };
}
