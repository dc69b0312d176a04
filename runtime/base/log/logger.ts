/**
 * The logger interface, used for `ctx.log` and the option `log`.
 *
 * @module
 */

/** Severity of a log line. */
export type LogLevel = "debug" | "info" | "warn" | "error";

/** Format of log lines: `text` for people, `json` for one object per line. */
export type LogFormat = "text" | "json";

/** Fields of a log line: anything that JSON can carry. An Error is written with its message and stack. */
export type LogFields = Readonly<Record<string, unknown>>;

/**
 * Writes structured log lines.
 *
 * @example
 * ```ts
 * ctx.log.info("order taken", { order: 42 });
 * ```
 */
export interface Logger {
  /** Details for debugging. */
  debug(message: string, fields?: LogFields): void;
  /** Normal events. */
  info(message: string, fields?: LogFields): void;
  /** A problem that does not stop muon. */
  warn(message: string, fields?: LogFields): void;
  /** Something failed. */
  error(message: string, fields?: LogFields): void;
  /** Returns a logger that adds these fields to each line. */
  with(fields: LogFields): Logger;
  /** Whether lines of this level are written. If not, muon does not create such lines. @default {all are} */
  enabled?(level: LogLevel): boolean;
}

/** All log levels, the least severe first. */
export const LOG_LEVELS: readonly LogLevel[] = ["debug", "info", "warn", "error"];
/** All log formats. */
export const LOG_FORMATS: readonly LogFormat[] = ["text", "json"];

/**
 * The key that marks a logger that muon created. Its value is the logger itself, so that a copy with other methods is
 * not mistaken for muon's logger.
 */
const OWN_LOGGER = Symbol.for("muon.ownLogger");

/** A logger that muon created. */
export interface OwnLogger extends Logger {
  /** A reference to the logger itself, which marks it as created by muon. */
  [OWN_LOGGER]?: OwnLogger;
  /** The lowest level that the logger ever writes, as an index in {@link LOG_LEVELS}. */
  readonly least: number;
  /** Returns the same logger with a different minimum level. */
  readonly atLevel?: (level: LogLevel) => Logger;
}

/** Marks a logger as created by muon. */
export function marked(log: OwnLogger): OwnLogger {
  return log[OWN_LOGGER] = log;
}

/** Returns the logger if muon created it; `undefined` for a user's logger. */
export function asOwnLogger(log: Logger): OwnLogger | undefined {
  return (log as OwnLogger)[OWN_LOGGER] === log ? log as OwnLogger : undefined;
}

/** A logger that writes nothing. */
export const SILENT: Logger = marked({
  debug() {},
  info() {},
  warn() {},
  error() {},
  with: () => SILENT,
  least: LOG_LEVELS.length,
});

/** Whether a logger can ever write lines of a level. If not, callers can skip creating them. */
export function mayWrite(log: Logger, level: LogLevel): boolean {
  return LOG_LEVELS.indexOf(level) >= (asOwnLogger(log)?.least ?? 0);
}

/** Rounds a duration for log lines: ms with one decimal. */
export function roundMs(ms: number): number {
  return Math.round(ms * 10) / 10;
}

/** Whether a logger currently writes lines of a level. */
export function writes(log: Logger, level: LogLevel): boolean {
  return mayWrite(log, level) && log.enabled?.(level) !== false;
}
