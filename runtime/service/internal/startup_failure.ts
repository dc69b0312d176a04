/**
 * Ends the process with a message and an exit code if `run` cannot start the service.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { formatFor, LOG_FORMATS, type LogFormat, machineLogger, noteInLogFile } from "../../base/log/log.ts";
import { redactCredentials } from "../../base/log/redact.ts";
import type { Platform, System } from "../../base/system/platform.ts";
import { StartError } from "../../base/system/start_error.ts";
import { SeveralProblems } from "../../base/system/start_problems.ts";
import { UsageError } from "../../config/values.ts";

/** Statuses that indicate a bug in the program. These errors are thrown, so that the stack trace is shown. */
const BUGS = new Set(["internal", "unknown", "unimplemented"]);

/**
 * Returns the exit code for an error: 2 if the command line, a variable or the config file is wrong, 1 for a problem of
 * the machine or the network; `undefined` for a bug in the program, which is to be thrown.
 */
function exitCodeOf(error: unknown): 1 | 2 | undefined {
  if (error instanceof SeveralProblems) return error.errors.every((one) => one instanceof UsageError) ? 2 : 1;
  if (error instanceof UsageError) return 2;
  if (error instanceof StartError) return 1;
  if (!(error instanceof MuonError)) return undefined;
  // What the broker cannot do is mended by choosing another, and the message says so.
  const isRefused = error.status === "unimplemented" && error.id === "muon.broker";
  return isRefused || !BUGS.has(error.status) ? 1 : undefined;
}

/**
 * Prints the error to stderr without a stack trace, as text or as a line of JSON. Then ends the process with the exit
 * code for it.
 *
 * @param error The error.
 * @param how `system`: the process and its stderr. `format`: the log format, if it is known. `file`: the log file, which
 * gets the error, too.
 * @throws The error, if it is a bug in the program.
 */
export function giveUp(
  error: unknown,
  { system, format, file }: {
    readonly system: System;
    readonly format?: LogFormat | undefined;
    readonly file?: string | undefined;
  },
): void {
  const code = exitCodeOf(error);
  if (code === undefined) throw error;
  const { platform } = system;
  const message = error instanceof MuonError ? error.detail : (error as Error).message;
  if (formatFor(platform, format) === "json") machineLogger(system, { format: "json" }).error(message);
  else platform.writeError(`${redactCredentials(message)}\n`);
  noteInLogFile(system, message, file);
  platform.exit(code);
}

/** Returns the log format that the command line or a variable sets, even if other settings are wrong. */
export function formatAsked(platform: Pick<Platform, "args" | "env">): LogFormat | undefined {
  const asked = flagAsked(platform, "log_format");
  return LOG_FORMATS.find((format) => format === asked);
}

/** Returns the value that the command line or a variable gives a flag, even if other settings are wrong. */
export function flagAsked(platform: Pick<Platform, "args" | "env">, name: string): string | undefined {
  const said = platform.args.flatMap((word, at) => {
    const [, flag, value = platform.args[at + 1]] = /^--([^=]*)(?:=(.*))?$/s.exec(word) ?? [];
    return flag?.replaceAll("-", "_") === name && !value?.startsWith("--") ? [value] : [];
  });
  const variables = ["MUON_", "MICRO_"].map((prefix) => platform.env(prefix + name.toUpperCase()));
  return [...said, ...variables].find((each) => each !== undefined && each !== "");
}
