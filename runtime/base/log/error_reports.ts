/**
 * Passes logged errors to the `onError` option. muon catches what a handler throws, so an error tracker would otherwise
 * never see those errors.
 *
 * @module
 */

import { textOf } from "../model/errors.ts";
import type { Clock } from "../system/clock.ts";
import { lineOf, type LogArguments, mergeFields, namedError } from "./log_fields.ts";
import type { LogLine } from "./internal/log_guard.ts";
import { asOwnLogger, LOG_LEVELS, type LogFields, type Logger, marked, writes } from "./logger.ts";
import { redactFields } from "./redact.ts";

/** How long a shutdown, or a request on the edge, waits for pending calls of `onError`, in ms. */
export const REPORT_TIMEOUT = 10_000;

/** The destination of error reports. */
export interface ReportTarget {
  /** The option `onError`. */
  readonly onError: (error: unknown, fields: LogFields) => unknown;
  /** Logs the failures of `onError` itself. */
  readonly log: Logger;
}

const unloggedErrors = new WeakMap<LogFields, unknown>();

/**
 * Attaches an error to the fields of a warning, so that a process's `onError` receives the error although the log does
 * not show it. Use it for an error whose stack does not belong in the log. Returns the same fields.
 */
export function attachUnloggedError(error: unknown, fields: LogFields): LogFields {
  if (error !== undefined) unloggedErrors.set(fields, error);
  return fields;
}

/** Passes a log line to `onError`. The call is synchronous, so it runs in the current async context. Never rejects. */
export async function reportLine(line: LogLine, { onError, log }: ReportTarget): Promise<void> {
  const { level, message, fields: { error, ...fields } } = line;
  try {
    await onError(error ?? new Error(textOf(message)), redactFields({ ...fields, level, message }));
  } catch (cause) {
    // Name the field `cause` instead of `error`. With an `error` field, the edge would report this line to `onError`
    // too.
    log.warn("the option onError has failed", { cause });
  }
}

/** Reports the errors of a service or a mesh in a process to `onError`. Disposal waits for unfinished reports. */
export class ErrorReports implements AsyncDisposable {
  /** A logger that writes to the target's log, and reports errors even if that log filters them out. */
  readonly log: Logger;
  readonly #target: ReportTarget;
  readonly #clock: Clock;
  #unfinishedCount = 0;
  #allFinished: PromiseWithResolvers<void> | undefined;

  constructor(target: ReportTarget, clock: Clock) {
    this.#target = target;
    this.#clock = clock;
    this.log = this.#createReportingLogger(target.log, {});
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#unfinishedCount === 0) return;
    const { promise, resolve } = this.#allFinished ??= Promise.withResolvers();
    const timer = this.#clock.after(REPORT_TIMEOUT, () => {
      this.#target.log.warn("the stop does not wait longer for onError", {
        unfinished: this.#unfinishedCount,
      });
      resolve();
    });
    await promise;
    timer.cancel();
  }

  #createReportingLogger(log: Logger, base: LogFields): Logger {
    const reportingAt = (level: "warn" | "error") => (...args: LogArguments): void => {
      log[level](...args);
      const [message, lineFields] = args;
      const error = lineFields && unloggedErrors.get(lineFields);
      const line = lineOf(level, base, error === undefined ? args : [message, { ...lineFields, error }]);
      // Also report warnings that carry an error. A failed event or step is logged only as a warning, because it is
      // retried.
      if (level === "error" || namedError(line.fields) !== undefined) void this.#report(line);
    };
    return marked({
      debug: (...args) => log.debug(...args),
      info: (...args) => log.info(...args),
      warn: reportingAt("warn"),
      error: reportingAt("error"),
      with: (fields) => this.#createReportingLogger(log.with(fields), mergeFields(base, fields)),
      enabled: (level) => level === "warn" || level === "error" || writes(log, level),
      least: Math.min(asOwnLogger(log)?.least ?? 0, LOG_LEVELS.indexOf("warn")),
    });
  }

  async #report(line: LogLine): Promise<void> {
    this.#unfinishedCount++;
    await reportLine(line, this.#target);
    if (--this.#unfinishedCount === 0) this.#allFinished?.resolve();
  }
}
