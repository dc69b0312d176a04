/**
 * The bot in a terminal: an interactive shell with history and completion.
 *
 * @module
 */

import process from "node:process";
import { createInterface } from "node:readline";
import { iterateUntil } from "../../runtime/util/async.ts";
import type { CommandLine } from "../process/command_line.ts";
import { type Io, wrongUse } from "../cli/command.ts";
import { candidates } from "../cli/commands/completion.ts";
import { linesOf } from "../cli/input.ts";
import type { Bot } from "./bot.ts";

/**
 * Runs the lines of stdin one after the other, until its end or `exit`. On a terminal, Ctrl-C ends the current command.
 *
 * @returns 0 on a terminal. For a script, the highest exit code of its lines.
 */
export async function runShell(
  io: Io,
  { bot, line }: { readonly bot: Bot; readonly line: CommandLine },
): Promise<number> {
  const stdin = io.input();
  const isInteractive = io.terminal && "isTTY" in stdin && stdin.isTTY === true;
  let current: AbortController | undefined;
  const lines = isInteractive ? prompted(line, () => current) : linesOf(stdin);
  if (isInteractive) io.out("Type help for the commands. Tab completes, Ctrl-D ends.\n");
  const input = () => {
    throw wrongUse("The shell reads its commands from stdin", "write the input after the method");
  };
  let worst = 0;
  for await (const text of iterateUntil(lines, io.signal)) {
    if (/^\s*(?:exit|quit)\s*$/.test(text)) break;
    if (/^\s*(?:#|$)/.test(text)) continue;
    current = new AbortController();
    const signal = AbortSignal.any([io.signal, current.signal]);
    worst = Math.max(worst, await bot.run(text, { ...io, signal, input }));
    current = undefined;
  }
  return isInteractive ? 0 : worst;
}

async function* prompted(
  line: CommandLine,
  running: () => AbortController | undefined,
): AsyncGenerator<string> {
  const readline = createInterface({
    input: process.stdin,
    output: process.stdout,
    prompt: "muon> ",
    completer(text: string, done: (error: null, result: [string[], string]) => void) {
      const words = text.trimStart().split(/\s+/);
      void candidates(line, words).catch(() => []).then((found) =>
        done(null, [found.map((word) => `${word.split("\t", 1)[0]} `), words.at(-1)!])
      );
    },
  });
  let closed = false;
  readline.on("close", () => closed = true);
  readline.on("SIGINT", () => {
    if (running() !== undefined) running()!.abort(new Error("interrupted"));
    else if (readline.line === "") readline.close();
    else readline.write(null, { ctrl: true, name: "u" });
  });
  try {
    readline.prompt();
    for await (const text of readline) {
      yield text;
      if (!closed) readline.prompt();
    }
  } finally {
    readline.close();
  }
}
