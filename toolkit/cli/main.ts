/**
 * Runs a command of `muon`: finds it, reads its flags, shows what went wrong.
 *
 * @module
 */

import {
  asksForHelp,
  type CommandLine,
  nearest,
  noteInLogFile,
  readCommandLine,
  StartError,
  takesValue,
  UsageError,
} from "../process/command_line.ts";
import type { MeshOptions } from "../../mod.ts";
import type { OwnFlags, System } from "../../plugin.ts";
import { checkCommonFlags, COMMON_FLAGS, type Io, PROXY_FLAGS, Terminated, wrongUse } from "./command.ts";
import { type CommandEntry, COMMANDS, findCommand } from "./commands.ts";
import { bugOf, failureOf, writeFailure, writeNote } from "./errors.ts";
import { type CommandFlags, globalTakesValue, unusedVariables, withoutUnusedFlags } from "./global_flags.ts";
import { namespaceHere } from "./project.ts";
import { COMMAND_VARIABLES } from "../../runtime/config/unknown_variables.ts";

/** How {@link main} runs. */
export interface MainOptions {
  /** Time, chance and the machine. @default {those of the runtime} */
  readonly system?: System;
  /** Options for what no flag, variable or file says. @default {only errors are logged} */
  readonly code?: MeshOptions;
}

/** How long what was opened has to close, in ms: a process that is asked for one answer is not to hang after it. */
const CLOSING = 1_000;

/**
 * Runs one command.
 *
 * @param args The words after `muon`.
 * @param given Where it writes.
 * @returns The exit code: 0; 1 for an error that was answered, or something that is not well; 2 if the command line, a
 * variable or a file is wrong; 130 if it was interrupted.
 *
 * @example
 * ```ts
 * process.exitCode = await main(["list", "--json"], terminal());
 * ```
 */
export async function main(args: readonly string[], given: Io, options: MainOptions = {}): Promise<number> {
  const io: Io = { ...given, json: given.json || hasFlag(args, "--json") };
  try {
    return await runCommand(args, io, options);
  } catch (error) {
    return fail(io, error);
  }
}

/** Writes an error, and returns the exit code. */
function fail(io: Io, error: unknown, command?: CommandFlags): number {
  if (io.signal.aborted) return 130;
  const failure = failureOf(error, command) ?? bugOf(error);
  writeFailure(io, failure);
  return failure.exitCode;
}

async function runCommand(args: readonly string[], io: Io, options: MainOptions): Promise<number> {
  const { entry, rest, word } = find(args);
  if (entry === undefined) {
    if (word !== undefined) throw unknownCommand(word);
    if (hasFlag(args, "--version") || hasFlag(args, "-v")) {
      return await run(findCommand("version")!, [], io, options);
    }
    if (asksForHelp(args)) return await run(findCommand("help")!, [], io, options);
    const { overview } = await import("./overview.ts");
    const flags = { ...COMMON_FLAGS, ...PROXY_FLAGS };
    return await withLine(
      rest,
      { flags, signal: io.signal, ...options },
      (line) =>
        line.flags.proxy_address === undefined
          ? overview(io, line)
          : run(findCommand("list")!, rest, io, options),
    );
  }
  if (asksForHelp(rest)) return await run(findCommand("help")!, [entry.name], io, options);
  return await run(entry, rest, io, options);
}

async function run(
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
  const flags = remote ? { ...own, ...PROXY_FLAGS } : own;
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

async function withLine<F extends OwnFlags>(
  args: readonly string[],
  { code, signal, ...options }:
    & { readonly flags: F; readonly signal: AbortSignal; readonly serviceFlags?: readonly string[] }
    & { readonly ownVariables?: Pick<RegExp, "test">; readonly timeoutFlag?: string | undefined }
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

/** The command among the words, wherever flags stand: `muon --registry=kv list` is `muon list --registry=kv`. */
function find(
  args: readonly string[],
): { readonly entry?: CommandEntry; readonly word?: string; readonly rest: readonly string[] } {
  for (let at = 0; at < args.length; at++) {
    const word = args[at]!;
    if (word === "--") break;
    if (word.startsWith("-")) {
      if (hasValue(word, args.slice(at + 1))) at++;
      continue;
    }
    const rest = args.toSpliced(at, 1);
    // Go Micro writes `registry list` for `list`.
    if (word === "registry" && findCommand(rest[at] ?? "") !== undefined) {
      return { entry: findCommand(rest[at]!)!, rest: rest.toSpliced(at, 1) };
    }
    const entry = findCommand(word);
    return entry === undefined ? { word, rest } : { entry, rest };
  }
  return { rest: args };
}

/** Whether the word after a flag is its value. */
function hasValue(flag: string, rest: readonly string[]): boolean {
  if (flag.includes("=")) return false;
  const common = COMMON_FLAGS[flag.slice(2) as keyof typeof COMMON_FLAGS];
  if (common !== undefined) return common.type !== "boolean";
  const isCommand = (word = "") => word === "registry" || findCommand(word) !== undefined;
  // A flag of the command's own is not known yet.
  return takesValue(flag) ?? globalTakesValue(flag) ??
    (!isCommand(rest[0]) && !rest[0]?.startsWith("-") && rest.some((word) => isCommand(word)));
}

function unknownCommand(word: string): Error {
  const names = COMMANDS.flatMap(({ name, aliases }) => [name, ...aliases]);
  const meant = nearest(word, names);
  return wrongUse(
    `There is no command ${word}${meant === undefined ? "" : `; did you mean ${meant}?`}`,
    "muon help",
  );
}

function hasFlag(args: readonly string[], flag: string): boolean {
  const end = args.indexOf("--");
  return (end < 0 ? args : args.slice(0, end)).includes(flag);
}
