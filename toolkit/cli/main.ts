/**
 * Runs a command of `muon`: finds it, reads its flags, shows what went wrong.
 *
 * @module
 */

import { asksForHelp, takesValue } from "../../runtime/config/command_line.ts";
import { nearest } from "../../runtime/util/suggest.ts";
import { COMMON_FLAGS, type Io, PROXY_FLAGS, wrongUse } from "./command.ts";
import { type CommandEntry, COMMANDS, findCommand } from "./commands.ts";
import { globalTakesValue } from "./global_flags.ts";
import { fail, hasFlag, type MainOptions, run, withLine } from "./run_command.ts";

export type { MainOptions };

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
  const names = COMMANDS.flatMap(({ name, aliases = [] }) => [name, ...aliases]);
  const meant = nearest(word, names);
  return wrongUse(
    `There is no command ${word}${meant === undefined ? "" : `; did you mean ${meant}?`}`,
    "muon help",
  );
}
