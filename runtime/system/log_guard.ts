/**
 * Protects muon from errors in the user's logger.
 *
 * @module
 */

import { isPromise } from "../util/async.ts";
import { lineOf, type LogArguments, type LogLine, mergeFields } from "./log_fields.ts";
import {
  asOwn,
  LOG_LEVELS,
  type LogFields,
  type Logger,
  type LogLevel,
  marked,
  type OwnLogger,
} from "./logger.ts";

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
  const own = asOwn(log);
  if (level !== undefined && own?.atLevel !== undefined) {
    return guardLogger(own.atLevel(level), { failed, record });
  }
  const least = Math.max(level === undefined ? 0 : LOG_LEVELS.indexOf(level), own?.least ?? 0);
  const tried = <T>(what: () => T): T | undefined => {
    try {
      return what();
    } catch (error) {
      failed(error);
      return undefined;
    }
  };
  /** @param fields `extra`: fields that the user's `with` did not accept. `all`: all fields passed to `with`. */
  const guarded = (to: Logger, { extra, all }: { extra?: LogFields; all?: LogFields }): OwnLogger => {
    const at = (name: LogLevel) => {
      if (LOG_LEVELS.indexOf(name) < least) return () => {};
      return (...given: LogArguments) => {
        const [message, fields, ...more] = given;
        const line = () => lineOf(name, all, given);
        const lost = (error: unknown) => failed(error, line());
        try {
          const result: unknown = to[name](
            message,
            extra === undefined ? fields : mergeFields(extra, fields),
            ...more,
          );
          if (isPromise(result)) Promise.resolve(result).catch(lost);
        } catch (error) {
          lost(error);
        }
        if (record !== undefined && tried(() => to.enabled?.(name)) !== false) record(line());
      };
    };
    return marked({
      debug: at("debug"),
      info: at("info"),
      warn: at("warn"),
      error: at("error"),
      with(fields) {
        const inner = tried(() => to.with(fields));
        const given = mergeFields(all, fields);
        return typeof inner?.error === "function"
          ? guarded(inner, { extra, all: given })
          : guarded(to, { extra: mergeFields(extra, fields), all: given });
      },
      enabled: (name) => tried(() => to.enabled?.(name)) !== false,
      least,
    });
  };
  return guarded(log, {});
}
