/**
 * The logger of a service on the edge. It also feeds the option `onError`: muon catches what a handler throws, so an error
 * tracker that wraps the Worker would never see it.
 *
 * @module
 */

import { isError } from "../model/errors.ts";
import { type Clock, sleep, waitAtMost } from "../system/clock.ts";
import { REPORT_TIMEOUT, reportLine } from "../system/error_reports.ts";
import { type Logger, loggerFor, type LogLine } from "../system/log.ts";
import { namedError } from "../system/log_fields.ts";
import type { System } from "../system/platform.ts";
import type { EdgeOptions } from "./options.ts";

/** The calls of `onError` that have not ended. A logger serves all requests, so it cannot tell whose they are. */
const REPORTS = new Set<Promise<void>>();

/** Resolves when the errors of this turn are reported. An invocation must wait for that, or workerd ends its reports. */
export async function untilReported(clock: Clock): Promise<void> {
  // A failed call is logged just after its handler has ended.
  await sleep(clock, 0);
  if (REPORTS.size === 0) return;
  const reports = [...REPORTS];
  await waitAtMost(clock, REPORT_TIMEOUT, Promise.all(reports));
  for (const report of reports) REPORTS.delete(report);
}

/** Creates the logger for some options. Where a platform collects the lines, they are JSON by default. */
export function edgeLogger(system: System, { log: own, logLevel, logFormat, onError }: EdgeOptions): Logger {
  const record = (line: LogLine): void => {
    // The failure of an event's handler is only a warning, because the event is tried again.
    if (line.level !== "error" && !(line.level === "warn" && isError(namedError(line.fields)))) return;
    const reporting: Promise<void> = reportLine(line, { onError: onError!, log }).finally(() =>
      REPORTS.delete(reporting)
    );
    REPORTS.add(reporting);
  };
  const format = logFormat ?? (system.platform.writeLog === undefined ? "text" : "json");
  const log = loggerFor(system, { log: own, level: logLevel, format, record: onError && record });
  return log;
}
