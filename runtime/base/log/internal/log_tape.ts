/**
 * Sends lines to LogTape, the logging library: its sinks, filters and formats instead of muon's own.
 *
 * @module
 */

import { type LogFields, type Logger, type LogLevel, messageText, redactFields } from "../log.ts";
import { lineOf, type LogArguments, mergeFields } from "../log_fields.ts";

type Say = (message: string, properties: Record<string, unknown>) => void;

/** The methods of a LogTape logger that muon uses. LogTape's `getLogger` returns one. */
export interface LogTapeLogger {
  /** Writes a line of this level. */
  readonly debug: Say;
  /** Writes a line of this level. */
  readonly info: Say;
  /** Writes a line of this level. */
  readonly warn: Say;
  /** Writes a line of this level. */
  readonly error: Say;
  /** Whether the level is enabled; `warning` is LogTape's name for `warn`. */
  isEnabledFor(level: "debug" | "info" | "warning" | "error"): boolean;
}

/**
 * Creates a logger that passes its lines to LogTape: muon's own lines, and those of `ctx.log`. Fields become LogTape
 * properties, as JSON data and without secrets. LogTape's configuration chooses the levels. If `logLevel` is set, lines
 * below it are dropped first. `logFormat` has no effect.
 *
 * @param to The LogTape logger.
 *
 * @example
 * ```ts
 * import { getLogger } from "@logtape/logtape";
 *
 * const service = createService({ log: logTapeLogger(getLogger(["acme", "greeter"])) });
 * ```
 */
export function logTapeLogger(to: LogTapeLogger): Logger {
  return made(to, {});
}

function made(to: LogTapeLogger, base: LogFields): Logger {
  const enabled = (level: LogLevel) => to.isEnabledFor(level === "warn" ? "warning" : level);
  const at = (level: LogLevel) => (...given: LogArguments) => {
    if (!enabled(level)) return;
    const { message, fields } = lineOf(level, base, given);
    // LogTape replaces {names} in messages. Braces in muon's messages are plain text, so they are escaped.
    const plain = messageText(message).replaceAll("{", "{{").replaceAll("}", "}}");
    to[level](plain, redactFields(fields));
  };
  return {
    debug: at("debug"),
    info: at("info"),
    warn: at("warn"),
    error: at("error"),
    with: (fields) => made(to, mergeFields(base, fields)),
    enabled,
  };
}
