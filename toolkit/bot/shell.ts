/**
 * The bot in a terminal: an interactive shell with history and completion.
 *
 * @module
 */

import process from "node:process";
import { createInterface } from "node:readline";
import { iterateUntil } from "../../runtime/base/util/async.ts";
import type { CommandLine } from "../process/command_line.ts";
import { type Io, wrongUse } from "../cli/command.ts";
import { completionCandidates } from "../cli/commands/completion.ts";
import { linesOf } from "../lines.ts";
import type { Bot } from "./bot.ts";

/**
 * Runs each line of stdin as a command, in order, until stdin ends or a line says `exit`. On a terminal, Ctrl-C cancels
 * the current command.
 *
 * @returns 0 on a terminal. For a script, the highest exit code of its lines.
 */
export async function runShell(
  io: Io,
  { bot, line }: { readonly bot: Bot; readonly line: CommandLine },
): Promise<number> {
  const stdin = io.input();
  const isInteractive = io.terminal && "isTTY" in stdin && stdin.isTTY === true;
  let commandAbortController: AbortController | undefined;
  const lines = isInteractive ? promptForLines(line, () => commandAbortController) : linesOf(stdin);
  if (isInteractive) io.out("Type help for the commands. Tab completes, Ctrl-D ends.\n");
  const refuseInput = () => {
    throw wrongUse("The shell reads its commands from stdin", "write the input after the method");
  };
  let highestExitCode = 0;
  for await (const inputLine of iterateUntil(lines, io.signal)) {
    if (/^\s*(?:exit|quit)\s*$/.test(inputLine)) break;
    if (/^\s*(?:#|$)/.test(inputLine)) continue;
    commandAbortController = new AbortController();
    const signal = AbortSignal.any([io.signal, commandAbortController.signal]);
    highestExitCode = Math.max(
      highestExitCode,
      await bot.run(inputLine, { ...io, signal, input: refuseInput }),
    );
    commandAbortController = undefined;
  }
  return isInteractive ? 0 : highestExitCode;
}

async function* promptForLines(
  commandLine: CommandLine,
  runningCommand: () => AbortController | undefined,
): AsyncGenerator<string> {
  const readline = createInterface({
    input: process.stdin,
    output: process.stdout,
    prompt: "muon> ",
    completer(inputLine: string, done: (error: null, result: [string[], string]) => void) {
      const words = inputLine.trimStart().split(/\s+/);
      void completionCandidates(commandLine, words).catch(() => []).then((found) =>
        done(null, [found.map((word) => `${word.split("\t", 1)[0]} `), words.at(-1)!])
      );
    },
  });
  let isClosed = false;
  readline.on("close", () => isClosed = true);
  readline.on("SIGINT", () => {
    if (runningCommand() !== undefined) runningCommand()!.abort(new Error("interrupted"));
    else if (readline.line === "") readline.close();
    else readline.write(null, { ctrl: true, name: "u" });
  });
  try {
    readline.prompt();
    for await (const inputLine of readline) {
      yield inputLine;
      if (!isClosed) readline.prompt();
    }
  } finally {
    readline.close();
  }
}
