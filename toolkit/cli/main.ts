/**
 * Runs a `muon` command line: finds the command, parses its flags, and reports errors.
 *
 * @module
 */

import { asksForHelp, takesValue, tokensOf } from "../../runtime/config/settings.ts";
import { nearest } from "../../runtime/base/util/suggest.ts";
import { type CommandEntry, COMMON_FLAGS, type Io, PROXY_FLAGS, wrongUse } from "./command.ts";
import { COMMANDS, findCommand } from "./commands.ts";
import { globalFlagTakesValue } from "./internal/global_flags.ts";
import {
  hasFlag,
  type MainOptions,
  reportFailure,
  runCommandEntry,
  withCommandLine,
} from "./internal/run_command.ts";

export type { MainOptions };

/**
 * Runs one command.
 *
 * @param args The words after `muon`.
 * @param baseIo Where the command writes its output.
 * @returns The exit code: 0 for success; 1 if a call responded with an error, or the command found a problem; 2 if the
 *   command line, a variable or a file is wrong; 130 if the command was interrupted.
 *
 * @example
 * ```ts
 * process.exitCode = await main(["list", "--json"], terminal());
 * ```
 */
export async function main(args: readonly string[], baseIo: Io, options: MainOptions = {}): Promise<number> {
  const io: Io = { ...baseIo, json: baseIo.json || hasFlag(args, "--json") };
  try {
    return await runCommand(args, io, options);
  } catch (error) {
    return reportFailure(io, error);
  }
}

async function runCommand(args: readonly string[], io: Io, options: MainOptions): Promise<number> {
  const { entry: commandEntry, rest: remainingArgs, word: unknownCommandName } = splitCommand(args);
  if (commandEntry === undefined) {
    if (unknownCommandName !== undefined) throw unknownCommandError(unknownCommandName);
    if (hasFlag(args, "--version") || hasFlag(args, "-v")) {
      return await runCommandEntry(findCommand("version")!, [], io, options);
    }
    if (asksForHelp(args)) return await runCommandEntry(findCommand("help")!, [], io, options);
    const { printOverview } = await import("./internal/overview.ts");
    const flags = { ...COMMON_FLAGS, ...PROXY_FLAGS };
    return await withCommandLine(
      remainingArgs,
      { flags, signal: io.signal, ...options },
      (commandLine) =>
        commandLine.flags.proxy_address === undefined
          ? printOverview(io, commandLine)
          : runCommandEntry(findCommand("list")!, remainingArgs, io, options),
    );
  }
  if (asksForHelp(remainingArgs)) {
    return await runCommandEntry(findCommand("help")!, [commandEntry.name], io, options);
  }
  return await runCommandEntry(commandEntry, remainingArgs, io, options);
}

/**
 * Finds the command among the arguments, wherever the flags are: `muon --registry=kv list` is the same as `muon list
 * --registry=kv`.
 */
function splitCommand(
  args: readonly string[],
): { readonly entry?: CommandEntry; readonly word?: string; readonly rest: readonly string[] } {
  const tokens = tokensOf(args, (name, index) => isFollowedByValue(name, args.slice(index + 1)));
  const { index, value: word = "" } = tokens.find(({ flag }) => flag === undefined) ?? {};
  if (index === undefined) return { rest: args };
  const rest = args.toSpliced(index, 1);
  // Accept `registry list` for `list`, and likewise for other commands, because Go Micro writes them that way.
  const nestedEntry = word === "registry" ? findCommand(rest[index] ?? "") : undefined;
  if (nestedEntry !== undefined) return { entry: nestedEntry, rest: rest.toSpliced(index, 1) };
  const entry = findCommand(word);
  return entry === undefined ? { word, rest } : { entry, rest };
}

/** Whether the word after a flag is its value. */
function isFollowedByValue(name: string, followingArgs: readonly string[]): boolean {
  if (Object.hasOwn(COMMON_FLAGS, name)) {
    return COMMON_FLAGS[name as keyof typeof COMMON_FLAGS].type !== "boolean";
  }
  const isCommand = (argument = "") => argument === "registry" || findCommand(argument) !== undefined;
  // The type of a command's own flag is not known yet. Assume that the next word is its value if that word is not a
  // command, and a command follows later.
  return takesValue(name) ?? globalFlagTakesValue(name) ??
    (!isCommand(followingArgs[0]) && followingArgs.some((argument) => isCommand(argument)));
}

function unknownCommandError(commandName: string): Error {
  const commandNames = COMMANDS.flatMap(({ name, aliases = [] }) => [name, ...aliases]);
  const suggestedCommandName = nearest(commandName, commandNames);
  return wrongUse(
    `There is no command ${commandName}${
      suggestedCommandName === undefined ? "" : `; did you mean ${suggestedCommandName}?`
    }`,
    "muon help",
  );
}
