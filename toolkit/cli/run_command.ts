/**
 * Runs one command: reads its flags, and shows what went wrong. It does not know the other commands, so a program with only one
 * of them does not bundle the rest.
 *
 * @module
 */

import { UsageError } from "../../runtime/config/usage_error.ts";
import { noteInLogFile } from "../../runtime/system/log.ts";
import { StartError } from "../../runtime/system/start_error.ts";
import { type CommandLine, readCommandLine } from "../process/command_line.ts";
import type { MeshOptions } from "../../mod.ts";
import type { OwnFlags, System } from "../../plugin.ts";
import {
  checkCommonFlags,
  COMMON_FLAGS,
  type Io,
  PROXY_FLAGS,
  Terminated,
  WORKER_COMMANDS,
  WORKER_FLAGS,
} from "./command.ts";
import type { CommandEntry } from "./commands.ts";
import { bugOf, failureOf, writeFailure, writeNote } from "./errors.ts";
import { type CommandFlags, unusedVariables, withoutUnusedFlags } from "./global_flags.ts";
import { namespaceHere } from "./project.ts";
import { COMMAND_VARIABLES } from "../../runtime/config/unknown_variables.ts";

/** How a command runs. */
export interface MainOptions {
  /** Time, chance and the machine. @default {those of the runtime} */
  readonly system?: System;
  /** Options for what no flag, variable or file says. @default {only errors are logged} */
  readonly code?: MeshOptions;
}

/** How long what was opened has to close, in ms: a process that is asked for one answer is not to hang after it. */
const CLOSING = 1_000;

/** Writes an error, and returns the exit code. */
export function fail(io: Io, error: unknown, command?: CommandFlags): number {
  if (io.signal.aborted) return 130;
  const failure = failureOf(error, command) ?? bugOf(error);
  writeFailure(io, failure);
  return failure.exitCode;
}

/** Runs a command with the words after its name, and returns the exit code. */
export async function run(
  entry: CommandEntry,
  args: readonly string[],
  io: Io,
  options: MainOptions,
): Promise<number> {
  const { default: command } = await entry.load();
  const { name, remote = false } = entry;
  const { serviceFlags = [], logLevel = "error", withoutVariables = [] } = command;
  const ownVariables = {
    test: (flag: string): boolean => COMMAND_VARIABLES.test(flag) && !withoutVariables.includes(flag),
  };
  const own = { ...COMMON_FLAGS, ...command.flags };
  const hasWorker = WORKER_COMMANDS.includes(name);
  const flags = { ...own, ...remote && PROXY_FLAGS, ...hasWorker && WORKER_FLAGS } as typeof own;
  const known = { name, flags: [...Object.keys(flags), ...serviceFlags] };
  const project = command.hasProjectSection
    ? await (await import("./project_defaults.ts")).withProjectFlags(args, {
      name,
      flags,
      serviceFlags,
      withoutVariables,
    })
    : undefined;
  const { rest, notes } = withoutUnusedFlags(project?.args ?? args, known);
  // The other commands pass the flag to each of their calls, as some of these have a default of their own.
  const timeoutFlag = command.serves ? "timeout" : undefined;
  return await withLine(
    rest,
    {
      flags,
      serviceFlags,
      ownVariables,
      timeoutFlag,
      // The other commands report at once that a Worker is down.
      repeats: name === "store",
      signal: io.signal,
      ...options,
      code: { logLevel, ...options.code },
    },
    async (line) => {
      checkCommonFlags(line.flags);
      const variables = command.needs === "nothing"
        ? []
        : [...unusedVariables(line.system.platform, known), ...line.misspelt];
      for (const note of [...project?.notes ?? [], ...notes, ...variables]) writeNote(io, note);
      if (!hasProxy(line)) return await command.run({ ...io, json: io.json || line.flags.json }, line);
      const { runAtProxy } = await import("./proxy.ts");
      return await runAtProxy(io, line, { name, flags: own });
    },
  ).catch((error) => {
    if (command.serves && error instanceof Terminated) return 0;
    return fail(io, error, { name, flags: [...Object.keys(own), ...serviceFlags] });
  });
}

function hasProxy(line: CommandLine): line is CommandLine<typeof PROXY_FLAGS> {
  return line.flags.proxy_address !== undefined;
}

/** Reads a command line, and closes what an action has opened with it. */
export async function withLine<F extends OwnFlags>(
  args: readonly string[],
  { code, signal, ...options }:
    & { readonly flags: F; readonly signal: AbortSignal; readonly serviceFlags?: readonly string[] }
    & { readonly ownVariables?: Pick<RegExp, "test">; readonly timeoutFlag?: string | undefined }
    & { readonly repeats?: boolean }
    & MainOptions,
  action: (line: CommandLine<F>) => Promise<number>,
): Promise<number> {
  const line = await readCommandLine(args, {
    ownVariables: COMMAND_VARIABLES,
    ...options,
    code: { logLevel: "error", namespace: await namespaceHere(), ...code },
  }).catch((error) => {
    // Nothing has started yet: a flag names a file or a plugin that cannot be read.
    throw error instanceof StartError ? new UsageError(error.message) : error;
  });
  try {
    return await action(line);
  } catch (error) {
    // Ctrl-C is how a server ends.
    if (!signal.aborted) {
      noteInLogFile(line.system, (failureOf(error) ?? bugOf(error)).detail, line.options.logFile);
    }
    throw error;
  } finally {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const late = new Promise<void>((resolve) => timer = setTimeout(resolve, CLOSING));
    // What fails to close has nothing to do with the answer.
    await Promise.race([Promise.resolve(line[Symbol.asyncDispose]()).catch(() => {}), late]);
    clearTimeout(timer);
  }
}

/** Whether a flag stands before the word `--`. */
export function hasFlag(args: readonly string[], flag: string): boolean {
  const end = args.indexOf("--");
  return (end < 0 ? args : args.slice(0, end)).includes(flag);
}
