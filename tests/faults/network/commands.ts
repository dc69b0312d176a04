/**
 * Commands from a row to the programs that it has started: a line of JSON on stdin, and one on stdout for the answer.
 *
 * @module
 */

import process from "node:process";
import { createInterface } from "node:readline";
import type { Spawned } from "../../support/processes.ts";

/** A command on its way. */
export interface Command {
  readonly id: number;
  readonly name: string;
  readonly args: readonly unknown[];
}

/** The methods of `T` in another process. */
export type Remote<T> = {
  readonly [Name in keyof T]: T[Name] extends (...args: infer Args) => infer Result
    ? (...args: Args) => Promise<Awaited<Result>>
    : never;
};

/** Returns the commands of a program. Each rejects, with all that the program has printed, if the program ends first. */
export function remote<T>(program: Spawned): Remote<T> {
  let sent = 0;
  const send = async (name: string, args: unknown[]): Promise<unknown> => {
    const id = ++sent;
    program.write(`${JSON.stringify({ id, name, args } satisfies Command)}\n`);
    const [, answer] = await program.ready(new RegExp(`^answer ${id} (.*)\n`, "m"));
    return JSON.parse(answer!);
  };
  return new Proxy({} as Remote<T>, {
    get: (_, name: string) => name === "then" ? undefined : (...args: unknown[]) => send(name, args),
  });
}

/** Runs a command on an object. */
export function run({ name, args }: Command, target: object): unknown {
  return (target as Record<string, (...args: unknown[]) => unknown>)[name]!(...args);
}

/** Returns the line that answers a command. */
export function answerTo({ id }: Command, result: unknown): string {
  return `answer ${id} ${JSON.stringify(result ?? null)}\n`;
}

/** Runs the commands that arrive on stdin, side by side. The process ends with stdin, or when a command fails. */
export function obey(target: object): void {
  createInterface({ input: process.stdin })
    .on("line", async (line) => {
      const command = JSON.parse(line) as Command;
      process.stdout.write(answerTo(command, await run(command, target)));
    })
    .on("close", () => process.exit());
}
