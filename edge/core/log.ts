/**
 * The logger of a service on the edge. It also passes logged errors to the option `onError`: muon catches what a
 * handler throws, so an error tracker that wraps the Worker would never see those errors.
 *
 * @module
 */

import { isError } from "../../runtime/base/model/errors.ts";
import { type Clock, sleep, waitAtMost } from "../../runtime/base/system/clock.ts";
import { REPORT_TIMEOUT, reportLine } from "../../runtime/base/log/error_reports.ts";
import { type Logger, loggerFor, type LogLine } from "../../runtime/base/log/log.ts";
import { namedError } from "../../runtime/base/log/log_fields.ts";
import type { System } from "../../runtime/base/system/platform.ts";
import type { EdgeOptions } from "./options.ts";

/**
 * The calls of `onError` that are still running. The set is global, because one logger serves all requests and cannot
 * tell which request a call belongs to.
 */
const PENDING_REPORTS = new Set<Promise<void>>();

/**
 * Resolves when `onError` has finished for the errors logged up to this tick of the event loop. An invocation must wait
 * for this, or workerd cancels its error reports.
 */
export async function waitForErrorReports(clock: Clock): Promise<void> {
  // Wait one tick first, because a failed call is logged just after its handler has ended.
  await sleep(clock, 0);
  if (PENDING_REPORTS.size === 0) return;
  const pendingReports = [...PENDING_REPORTS];
  await waitAtMost(clock, REPORT_TIMEOUT, Promise.all(pendingReports));
  for (const report of pendingReports) PENDING_REPORTS.delete(report);
}

/** Creates the logger of a service on the edge. On a platform that collects log lines, the default format is JSON. */
export function edgeLogger(
  system: System,
  { log: customLogger, logLevel, logFormat, onError }: EdgeOptions,
): Logger {
  const record = (line: LogLine): void => {
    // Report warnings that carry an error, too: a failed event handler is logged only as a warning, because the event
    // is retried.
    if (line.level !== "error" && !(line.level === "warn" && isError(namedError(line.fields)))) return;
    const pendingReport: Promise<void> = reportLine(line, { onError: onError!, log }).finally(() =>
      PENDING_REPORTS.delete(pendingReport)
    );
    PENDING_REPORTS.add(pendingReport);
  };
  const format = logFormat ?? (system.platform.writeLog === undefined ? "text" : "json");
  const log = loggerFor(system, { log: customLogger, level: logLevel, format, record: onError && record });
  return log;
}
