/**
 * Protects muon from errors in the user's logger.
 *
 * @module
 */

import { isPromise } from "../../util/async.ts";
import { lineOf, type LogArguments, type LogLine, mergeFields } from "../log_fields.ts";
import {
  asOwnLogger,
  LOG_LEVELS,
  type LogFields,
  type Logger,
  type LogLevel,
  marked,
  type OwnLogger,
} from "../logger.ts";

export type { LogLine };

/**
 * Wraps a user's logger. If the logger throws or rejects, calls and the process continue.
 *
 * @param log The user's logger.
 * @param options `level`: lowest level that the logger receives; by default it receives every line. `failed`: called
 * with the logger's error, and with the line that was not written, if there is one. `record`: also gets each line that
 * the logger writes.
 *
 * @example
 * ```ts
 * const log = guardLogger(options.log, { level: options.logLevel, failed: (error) => report(error) });
 * ```
 */
export function guardLogger(
  log: Logger,
  { level, failed, record }: {
    readonly level?: LogLevel | undefined;
    readonly failed: (error: unknown, line?: LogLine) => void;
    readonly record?: ((line: LogLine) => void) | undefined;
  },
): Logger {
  const muonLogger = asOwnLogger(log);
  if (level !== undefined && muonLogger?.atLevel !== undefined) {
    return guardLogger(muonLogger.atLevel(level), { failed, record });
  }
  const minLevelIndex = Math.max(level === undefined ? 0 : LOG_LEVELS.indexOf(level), muonLogger?.least ?? 0);
  const tryOrReport = <T>(action: () => T): T | undefined => {
    try {
      return action();
    } catch (error) {
      failed(error);
      return undefined;
    }
  };
  /**
   * @param fields `extra`: fields that the user's `with` method failed to add, so that this wrapper adds them to each
   *   line. `all`: all fields that were passed to `with`.
   */
  const wrapLogger = (target: Logger, { extra, all }: { extra?: LogFields; all?: LogFields }): OwnLogger => {
    const methodFor = (name: LogLevel) => {
      if (LOG_LEVELS.indexOf(name) < minLevelIndex) return () => {};
      return (...args: LogArguments) => {
        const [message, fields, ...furtherArgs] = args;
        const line = () => lineOf(name, all, args);
        const reportLostLine = (error: unknown) => failed(error, line());
        try {
          const result: unknown = target[name](
            message,
            extra === undefined ? fields : mergeFields(extra, fields),
            ...furtherArgs,
          );
          if (isPromise(result)) Promise.resolve(result).catch(reportLostLine);
        } catch (error) {
          reportLostLine(error);
        }
        if (record !== undefined && tryOrReport(() => target.enabled?.(name)) !== false) record(line());
      };
    };
    return marked({
      debug: methodFor("debug"),
      info: methodFor("info"),
      warn: methodFor("warn"),
      error: methodFor("error"),
      with(fields) {
        const childLogger = tryOrReport(() => target.with(fields));
        const allFields = mergeFields(all, fields);
        return typeof childLogger?.error === "function"
          ? wrapLogger(childLogger, { extra, all: allFields })
          : wrapLogger(target, { extra: mergeFields(extra, fields), all: allFields });
      },
      enabled: (name) => tryOrReport(() => target.enabled?.(name)) !== false,
      least: minLevelIndex,
    });
  };
  return wrapLogger(log, {});
}
