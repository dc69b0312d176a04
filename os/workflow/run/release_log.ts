/**
 * Logs the state of a run when the owning node releases it.
 *
 * @module
 */

import { CallLog } from "../../../runtime/server/server.ts";
import { attachUnloggedError } from "../../../runtime/base/log/error_reports.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { toLoggableError } from "../replay/journal_entries.ts";
import type { MethodOutcome } from "../replay/replay.ts";
import type { RunRecord } from "../store/run_record.ts";

/** Logs a run that is blocked, has failed, or has ended with unread signals. */
export function logRunRelease(
  log: Logger,
  { state, reason, inbox }: RunRecord,
  outcome: MethodOutcome | undefined,
): void {
  if (state === "blocked") {
    log.error("run blocked", {
      reason,
      ...outcome?.as === "bug" && { error: toLoggableError(outcome.error) },
    });
  } else if (state === "failed") {
    const fault = outcome?.as === "failed" && CallLog.isFault(outcome.error.status)
      ? outcome.error
      : undefined;
    log.warn("run failed", attachUnloggedError(fault, { reason }));
  } else if (state === "done" && inbox.length > 0) {
    const signalNamesText = [...new Set(inbox.map(({ signal }) => signal))].join(", ");
    log.warn("a run has ended with unread signals; flow.restart would keep them", {
      count: inbox.length,
      signals: signalNamesText,
    });
  }
}
