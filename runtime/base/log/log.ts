/**
 * The loggers that write muon's log lines, and everything else for logging.
 *
 * @module
 */

import { escapeControlCharacters } from "./control_characters.ts";
import { isError, messageOf, textOf } from "../model/errors.ts";
import { isoTime } from "../util/iso_time.ts";
import { checkOptionNames } from "../util/unknown_options.ts";
import { lineOf, type LogArguments, mergeFields } from "./log_fields.ts";
import { guardLogger, type LogLine } from "./internal/log_guard.ts";
import {
  LOG_LEVELS,
  type LogFields,
  type LogFormat,
  type Logger,
  type LogLevel,
  marked,
  type OwnLogger,
} from "./logger.ts";
import type { Platform, System } from "../system/platform.ts";
import {
  flat,
  innerErrors,
  isSecret,
  isSecretField,
  redact,
  REDACTED,
  redactedPair,
  stackOf,
  stringify,
} from "./redact.ts";
import { StartError } from "../system/start_error.ts";

export { guardLogger, type LogLine } from "./internal/log_guard.ts";
export {
  LOG_FORMATS,
  LOG_LEVELS,
  type LogFields,
  type LogFormat,
  type Logger,
  type LogLevel,
  mayWrite,
  roundMs,
  SILENT,
  writes,
} from "./logger.ts";
export { redact, redactFields } from "./redact.ts";

/**
 * The variable with the process id of a parent that copies its child's stderr to a terminal, as `muon dev` does.
 * Grandchildren inherit the variable, but have another parent.
 */
export const PARENT_TERMINAL = "MUON_PARENT_TERMINAL";

const BARE = /^[^\s"=\p{C}]+$/u;
// Line breaks could fake a second log line, and escape sequences could control the terminal.
const UNPRINTABLE = /[\p{Cc}\p{Zl}\p{Zp}\u202a-\u202e\u2066-\u2069]+/gu;

/** Options of {@link lineLogger} and {@link jsonLogger}. */
export interface LoggerOptions {
  /** Lowest level that is written. In a service or mesh, `logLevel` and `--log_level` override it. @default {"info"} */
  readonly level?: LogLevel | undefined;
  /** Added to every line. @default {{}} */
  readonly fields?: LogFields | undefined;
  /** Whether lines begin with the time. Tests can turn it off. @default {true} */
  readonly time?: boolean | undefined;
  /** The current time in ms since the epoch. @default {Date.now} */
  readonly now?: (() => number) | undefined;
}

/**
 * Creates a logger that writes one line of text per message: time of day (UTC), level, message, `key=value`. Values of
 * keys that look like secrets (`token`, `password`, `authorization` …) are written as `[redacted]`, and so are the
 * secrets that {@link redact} finds in texts.
 *
 * @param write Called with each line, including its newline.
 *
 * @example
 * ```ts
 * lineLogger((line) => platform.writeError(line)).warn("registry away", { registry: "file" });
 * // 12:34:56.789 warn  registry away registry=file
 * ```
 */
export function lineLogger(write: (line: string) => void, options: LoggerOptions = {}): Logger {
  checkOptionNames(options, { names: ["level", "fields", "time", "now"], of: "lineLogger" });
  return logger(options, (line) => write(textLine(line, options)));
}

/**
 * Creates a logger that writes one JSON object per line: `time` (ISO 8601, UTC), `level`, `message`, then the fields. A
 * field with one of these names gets a `_` at its end. Secrets are redacted as by {@link lineLogger}.
 *
 * @param write Called with each line, including its newline.
 *
 * @example
 * ```ts
 * jsonLogger((line) => platform.writeError(line)).warn("registry away", { registry: "file" });
 * // {"time":"2026-01-31T12:34:56.789Z","level":"warn","message":"registry away","registry":"file"}
 * ```
 */
export function jsonLogger(write: (line: string) => void, options: LoggerOptions = {}): Logger {
  checkOptionNames(options, { names: ["level", "fields", "time", "now"], of: "jsonLogger" });
  return logger(options, (line) => write(jsonLine(line, options)));
}

/**
 * Returns the log format for stderr: the requested one, else `text` on a terminal and `json` elsewhere. Everything that
 * muon writes to stderr uses it.
 *
 * @param platform The platform that stderr belongs to.
 * @param asked The requested format.
 */
export function formatFor(platform: Pick<Platform, "isTerminal">, asked?: LogFormat): LogFormat {
  return asked ?? (platform.isTerminal ? "text" : "json");
}

/**
 * Creates the default logger. It writes to stderr, as text on a terminal and as JSON elsewhere.
 *
 * @param system Provides stderr and the time.
 * @param options Lowest level and format.
 *
 * @example
 * ```ts
 * machineLogger(system, { level: "debug" }).debug("dialled", { address: "127.0.0.1:8080" });
 * ```
 */
export function machineLogger(
  { clock, platform }: Pick<System, "clock" | "platform">,
  options: {
    readonly level?: LogLevel | undefined;
    readonly format?: LogFormat | undefined;
    /** Also gets each line. @default {nothing does} */
    readonly record?: ((line: LogLine) => void) | undefined;
  } = {},
): Logger {
  const { level, record } = options;
  const now = () => clock.wall();
  const textOfLine = formatFor(platform, options.format) === "json"
    ? jsonLine
    : platform.isTerminal
    ? terminalLines
    : textLine;
  return logger({ level, now }, (line) => {
    const text = textOfLine(line, { now });
    if (platform.writeLog === undefined) platform.writeError(text);
    else platform.writeLog(line.level, text);
    record?.(line);
  });
}

/**
 * Returns the logger of a mesh or service: the user's own, or the default logger. Lines that the user's logger fails to
 * write go to stderr.
 *
 * @param system Provides stderr and the time.
 * @param options `log`: the user's logger. `level`: lowest level that is logged. `format`: format of the default
 * logger. `file`: gets the lines in place of stderr. `record`: also gets each line. With the user's logger, these two get
 * the lines from `level` or `info` on.
 * @throws {StartError} If the file cannot be opened.
 *
 * @example
 * ```ts
 * const log = loggerFor(system, { log: options.log, level: options.logLevel, format: options.logFormat });
 * ```
 */
export function loggerFor(
  system: Pick<System, "clock" | "platform">,
  options: {
    readonly log?: Logger | undefined;
    readonly level?: LogLevel | undefined;
    readonly format?: LogFormat | undefined;
    readonly file?: string | undefined;
    readonly record?: ((line: LogLine) => void) | undefined;
  },
): Logger {
  const { log, level, format } = options;
  const file = options.file === STDERR ? undefined : options.file;
  const record = file === undefined ? options.record : fileWriter(system, { file, next: options.record });
  if (log === undefined) {
    return file === undefined ? machineLogger(system, { level, format, record }) : logger({ level }, record!);
  }
  let instead: Logger | undefined;
  const failed = (error: unknown, line?: LogLine) => {
    if (instead === undefined) {
      instead = machineLogger(system, { level: "debug", format });
      instead.error("the logger in the option log failed, the lines that it did not take follow", { error });
    }
    if (line !== undefined) instead[line.level](line.message, line.fields);
  };
  // A logger without a level of its own gets debug lines, too, and most drop them.
  const least = LOG_LEVELS.indexOf(level ?? "info");
  return guardLogger(log, {
    level,
    failed,
    record: record && ((line) => LOG_LEVELS.indexOf(line.level) < least || record(line)),
  });
}

/** The name of the log file that stands for the default. */
const STDERR = "-";

/** Adds an error that stderr has got to the log file, if there is one and it can be opened. */
export function noteInLogFile(
  system: Pick<System, "clock" | "platform">,
  message: string,
  file: string | undefined,
): void {
  try {
    if (file !== undefined && file !== STDERR) loggerFor(system, { file }).error(message);
  } catch {
    // stderr has the error.
  }
}

/** Returns a function that appends a line to a file, and passes it on to `next`. */
function fileWriter(
  { clock, platform }: Pick<System, "clock" | "platform">,
  { file, next }: { readonly file: string; readonly next: ((line: LogLine) => void) | undefined },
): (line: LogLine) => void {
  const now = () => clock.wall();
  try {
    const append = platform.openLog?.(file);
    if (append === undefined) throw new Error("this runtime has no log files");
    return (line) => {
      append(jsonLine(line, { now }));
      next?.(line);
    };
  } catch (cause) {
    throw new StartError(`Cannot open the log file ${JSON.stringify(file)}: ${messageOf(cause)}`, { cause });
  }
}

function logger(
  options: LoggerOptions,
  write: (line: LogLine) => void,
): Logger {
  const least = LOG_LEVELS.indexOf(options.level ?? "info");
  const made = (base: LogFields): OwnLogger => {
    const at = (level: LogLevel) => {
      if (LOG_LEVELS.indexOf(level) < least) return () => {};
      return (...given: LogArguments) => write(lineOf(level, base, given));
    };
    return marked({
      debug: at("debug"),
      info: at("info"),
      warn: at("warn"),
      error: at("error"),
      with: (fields) => made(mergeFields(base, fields)),
      least,
      atLevel: (level) => logger({ ...options, level, fields: base }, write),
    });
  };
  return made(options.fields ?? {});
}

/** Formats a line as text, with its newline. */
function textLine({ level, message, fields }: LogLine, options: LoggerOptions): string {
  // Without the date: people read these lines as they appear.
  const now = timeOf(options);
  const time = now === undefined ? "" : `${now.slice(11)} `;
  let line = `${time}${level.padEnd(5)} ${messageText(message)}`;
  for (const [key, value] of Object.entries(fields)) {
    const shown = redactedPair(key, value) ?? value;
    if (value !== undefined) line += ` ${key}=${isSecretField(key, value) ? REDACTED : show(shown)}`;
  }
  return `${line.replaceAll(UNPRINTABLE, " ")}\n`;
}

/** As {@link textLine}, with the stacks of errors below the line. They are indented, so that none can fake a log line. */
function terminalLines(line: LogLine, options: LoggerOptions): string {
  const fields = { ...line.fields };
  let stacks = "";
  for (const [key, value] of Object.entries(fields)) {
    if (!isError(value) || isSecret(key)) continue;
    delete fields[key];
    for (const row of `${key}: ${stacksOf(value)}`.split("\n")) {
      stacks += `  ${row.replaceAll(UNPRINTABLE, " ")}\n`;
    }
  }
  return textLine({ ...line, fields }, options) + stacks;
}

/** Formats a line as JSON, with its newline, as {@link jsonLogger} writes it. */
export function jsonLine({ level, message, fields }: LogLine, options: LoggerOptions): string {
  const time = timeOf(options);
  const head: Record<string, unknown> = {
    ...(time === undefined ? {} : { time }),
    level,
    message,
  };
  const line: Record<string, unknown> = { ...head };
  for (const [key, value] of Object.entries(fields)) {
    // The result of this function would replace the whole line.
    if (key === "toJSON" && typeof value === "function") continue;
    line[Object.hasOwn(head, key) ? `${key}_` : key] = isSecretField(key, value) ? REDACTED : value;
  }
  return `${escapeControlCharacters(stringify(line) ?? stringify(flat(line))!)}\n`;
}

/** Returns the time for a line, ISO 8601 in UTC; `undefined` if lines have no time. */
function timeOf({ time, now }: LoggerOptions): string | undefined {
  if (time === false) return undefined;
  // deno-lint-ignore muon/globals -- code that makes a logger need not have a Clock
  return isoTime(now === undefined ? Date.now() : now());
}

/** Returns the message of a line without secrets, also if the program has passed another value than a text. */
export function messageText(message: unknown): string {
  return typeof message === "string" ? redact(message) : show(message);
}

function stacksOf(error: Error): string {
  const texts = [error, ...innerErrors(error) ?? []].map((one) => isError(one) ? stackOf(one) : show(one));
  return texts.map(redact).join("\nincludes: ");
}

function show(value: unknown): string {
  if (isError(value)) return JSON.stringify(stacksOf(value));
  if (typeof value === "string") {
    const shown = redact(value);
    return BARE.test(shown) ? shown : JSON.stringify(shown);
  }
  if (typeof value === "bigint") return value.toString();
  return stringify(value) ?? redact(textOf(value));
}
