/**
 * Feeds the option `onError`. muon catches what a handler throws, so an error tracker would otherwise never see it.
 *
 * @module
 */

import { textOf } from "../model/errors.ts";
import type { Clock } from "./clock.ts";
import { lineOf, type LogArguments, mergeFields, namedError } from "./log_fields.ts";
import type { LogLine } from "./log_guard.ts";
import { asOwn, LOG_LEVELS, type LogFields, type Logger, marked, writes } from "./logger.ts";
import { redactFields } from "./redact.ts";

/** How long a stop, or a request on the edge, waits for reports, in ms. */
export const REPORT_TIMEOUT = 10_000;

/** Where reports go. */
export interface ReportTarget {
  /** The option `onError`. */
  readonly onError: (error: unknown, fields: LogFields) => unknown;
  /** Gets the failures of `onError`. */
  readonly log: Logger;
}

const unloggedErrors = new WeakMap<LogFields, unknown>();

/** Returns the fields of a warning, and lets `onError` of a process get an error whose stack does not belong in the log. */
export function alsoReporting(error: unknown, fields: LogFields): LogFields {
  if (error !== undefined) unloggedErrors.set(fields, error);
  return fields;
}

/** Passes a log line to `onError`, at once and so in the current async context. Never rejects. */
export async function reportLine(line: LogLine, { onError, log }: ReportTarget): Promise<void> {
  const { level, message, fields: { error, ...fields } } = line;
  try {
    await onError(error ?? new Error(textOf(message)), redactFields({ ...fields, level, message }));
  } catch (cause) {
    // With a field `error`, the edge would report this line, too.
    log.warn("the option onError has failed", { cause });
  }
}

/** The reports of a service or a mesh in a process. Disposing waits for those that have not ended. */
export class ErrorReports implements AsyncDisposable {
  /** Writes to the target's log, and reports errors even if that log leaves them out. */
  readonly log: Logger;
  readonly #target: ReportTarget;
  readonly #clock: Clock;
  #unfinished = 0;
  #finished: PromiseWithResolvers<void> | undefined;

  constructor(target: ReportTarget, clock: Clock) {
    this.#target = target;
    this.#clock = clock;
    this.log = this.#reporting(target.log, {});
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#unfinished === 0) return;
    const { promise, resolve } = this.#finished ??= Promise.withResolvers();
    const timer = this.#clock.after(REPORT_TIMEOUT, () => {
      this.#target.log.warn("the stop does not wait longer for onError", { unfinished: this.#unfinished });
      resolve();
    });
    await promise;
    timer.cancel();
  }

  #reporting(log: Logger, base: LogFields): Logger {
    const reportingAt = (level: "warn" | "error") => (...given: LogArguments): void => {
      log[level](...given);
      const [message, own] = given;
      const error = own && unloggedErrors.get(own);
      const line = lineOf(level, base, error === undefined ? given : [message, { ...own, error }]);
      // A failed event or step is only a warning, because it is tried again.
      if (level === "error" || namedError(line.fields) !== undefined) void this.#report(line);
    };
    return marked({
      debug: (...given) => log.debug(...given),
      info: (...given) => log.info(...given),
      warn: reportingAt("warn"),
      error: reportingAt("error"),
      with: (fields) => this.#reporting(log.with(fields), mergeFields(base, fields)),
      enabled: (level) => level === "warn" || level === "error" || writes(log, level),
      least: Math.min(asOwn(log)?.least ?? 0, LOG_LEVELS.indexOf("warn")),
    });
  }

  async #report(line: LogLine): Promise<void> {
    this.#unfinished++;
    await reportLine(line, this.#target);
    if (--this.#unfinished === 0) this.#finished?.resolve();
  }
}
