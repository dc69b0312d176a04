/**
 * Runs one command: parses its flags, and reports errors. This module does not import the other commands, so a program
 * that needs only one command does not bundle the rest.
 *
 * @module
 */

import { UsageError } from "../../../runtime/config/values.ts";
import { noteInLogFile } from "../../../runtime/base/log/log.ts";
import { StartError } from "../../../runtime/base/system/start_error.ts";
import { argsBeforeDoubleDash, COMMAND_VARIABLES } from "../../../runtime/config/settings.ts";
import { type CommandLine, readCommandLine } from "../../process/command_line.ts";
import type { MeshOptions } from "../../../mod.ts";
import type { OwnFlags, System } from "../../../plugin.ts";
import {
  checkCommonFlags,
  type CommandEntry,
  COMMON_FLAGS,
  type Io,
  PROXY_FLAGS,
  Terminated,
  WORKER_COMMANDS,
  WORKER_FLAGS,
} from "../command.ts";
import { bugFailureOf, failureOf, writeFailure, writeNote } from "./errors.ts";
import { type CommandFlags, unusedVariableNotices, withoutUnusedFlags } from "./global_flags.ts";
import { currentProjectNamespace } from "./project.ts";

/** Options for running a command. */
export interface MainOptions {
  /** The clock, randomness and platform that the command uses. @default {those of the runtime} */
  readonly system?: System;
  /** Default options, for the settings that no flag, variable or file sets. @default {only errors are logged} */
  readonly code?: MeshOptions;
}

/**
 * How long to wait for a command's connections to close, in ms. A process must not hang after it has printed its
 * result.
 */
const CLOSE_TIMEOUT = 1_000;

/** Writes an error to stderr, and returns the exit code. */
export function reportFailure(io: Io, error: unknown, command?: CommandFlags): number {
  if (io.signal.aborted) return 130;
  const failure = failureOf(error, command) ?? bugFailureOf(error);
  writeFailure(io, failure);
  return failure.exitCode;
}

/** Runs a command with the arguments that follow its name, and returns the exit code. */
export async function runCommandEntry(
  commandEntry: CommandEntry,
  typedArgs: readonly string[],
  io: Io,
  options: MainOptions,
): Promise<number> {
  const { default: command } = await commandEntry.load();
  const args = command.prepare?.(typedArgs) ?? typedArgs;
  const { name: commandName, remote: canRunRemotely = false } = commandEntry;
  const { serviceFlags = [], logLevel = "error", withoutVariables: flagsWithoutVariables = [] } = command;
  const flagsWithVariableMatcher = {
    test: (flag: string): boolean => COMMAND_VARIABLES.test(flag) && !flagsWithoutVariables.includes(flag),
  };
  const commandFlags = { ...COMMON_FLAGS, ...command.flags };
  const acceptsWorkerFlag = WORKER_COMMANDS.includes(commandName);
  const flags = {
    ...commandFlags,
    ...canRunRemotely && PROXY_FLAGS,
    ...acceptsWorkerFlag && WORKER_FLAGS,
  } as typeof commandFlags;
  const acceptedFlags = { name: commandName, flags: [...Object.keys(flags), ...serviceFlags] };
  const projectDefaults = command.hasProjectSection
    ? await (await import("./project_defaults.ts")).withProjectFlags(args, {
      name: commandName,
      flags,
      serviceFlags,
      withoutVariables: flagsWithoutVariables,
    })
    : undefined;
  const { rest: remainingArgs, notes: unusedFlagNotices } = withoutUnusedFlags(
    projectDefaults?.args ?? args,
    acceptedFlags,
  );
  // Only a server applies `--timeout` to its whole mesh. The other commands pass the flag to each call, because some of
  // their calls have their own default.
  const meshTimeoutFlagName = command.serves ? "timeout" : undefined;
  return await withCommandLine(
    remainingArgs,
    {
      flags,
      serviceFlags,
      ownVariables: flagsWithVariableMatcher,
      timeoutFlag: meshTimeoutFlagName,
      // Retry a failed first request to a Worker only for `muon store`. The other commands report at once that the
      // Worker is down.
      repeats: commandName === "store",
      signal: io.signal,
      ...options,
      code: { logLevel, ...options.code },
    },
    async (commandLine) => {
      checkCommonFlags(commandLine.flags);
      if (command.needs !== "nothing") commandLine.checkVariables();
      const variableNotices = command.needs === "nothing"
        ? []
        : unusedVariableNotices(commandLine.system.platform, acceptedFlags);
      for (const noticeText of [...projectDefaults?.notes ?? [], ...unusedFlagNotices, ...variableNotices]) {
        writeNote(io, noticeText);
      }
      if (!hasProxy(commandLine)) {
        return await command.run({ ...io, json: io.json || commandLine.flags.json }, commandLine);
      }
      const { runAtProxy } = await import("../proxy.ts");
      return await runAtProxy(io, commandLine, { name: commandName, flags: commandFlags });
    },
  ).catch((error) => {
    if (command.serves && error instanceof Terminated) return 0;
    return reportFailure(io, error, {
      name: commandName,
      flags: [...Object.keys(commandFlags), ...serviceFlags],
    });
  });
}

function hasProxy(commandLine: CommandLine): commandLine is CommandLine<typeof PROXY_FLAGS> {
  return commandLine.flags.proxy_address !== undefined;
}

/**
 * Parses a command line, runs an action with it, and then closes everything that the action has opened through the
 * command line.
 */
export async function withCommandLine<F extends OwnFlags>(
  args: readonly string[],
  { code: defaultMeshOptions, signal, ...options }:
    & { readonly flags: F; readonly signal: AbortSignal; readonly serviceFlags?: readonly string[] }
    & { readonly ownVariables?: Pick<RegExp, "test">; readonly timeoutFlag?: string | undefined }
    & { readonly repeats?: boolean }
    & MainOptions,
  action: (commandLine: CommandLine<F>) => Promise<number>,
): Promise<number> {
  const commandLine = await readCommandLine(args, {
    ownVariables: COMMAND_VARIABLES,
    ...options,
    code: { logLevel: "error", namespace: await currentProjectNamespace(), ...defaultMeshOptions },
  }).catch((error) => {
    // Report a usage error. Nothing has started yet, so the cause is a flag that names an unreadable file or plugin.
    throw error instanceof StartError ? new UsageError(error.message) : error;
  });
  try {
    return await action(commandLine);
  } catch (error) {
    // Do not log an interruption as a failure, because Ctrl-C is the normal way to end a server.
    if (!signal.aborted) {
      noteInLogFile(
        commandLine.system,
        (failureOf(error) ?? bugFailureOf(error)).detail,
        commandLine.options.logFile,
      );
    }
    throw error;
  } finally {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const closeTimeoutPromise = new Promise<void>((resolve) => timer = setTimeout(resolve, CLOSE_TIMEOUT));
    // Ignore errors while closing, because they do not affect the command's result.
    await Promise.race([
      Promise.resolve(commandLine[Symbol.asyncDispose]()).catch(() => {}),
      closeTimeoutPromise,
    ]);
    clearTimeout(timer);
  }
}

/** Returns whether the arguments contain a flag before `--`. */
export function hasFlag(args: readonly string[], flag: string): boolean {
  return argsBeforeDoubleDash(args).includes(flag);
}
