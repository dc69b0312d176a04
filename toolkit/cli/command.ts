/**
 * A command of `muon`. Help and completion are made from the same object.
 *
 * @module
 */

import type { CommandLine } from "../process/command_line.ts";
import type { EndpointRecord, OwnFlags, OwnFlagValues, ServiceRecord } from "../../plugin.ts";
import { CommandError } from "../../runtime/config/command_error.ts";

export { checkedOption as checked } from "../../runtime/config/option_error.ts";

/** Where a command writes, and how. */
export interface Io {
  /** Writes the answer, and nothing else. */
  out(text: string): void;
  /** Writes errors, explanations and progress. */
  err(text: string): void;
  /** Whether the answer is JSON: `--json`. */
  readonly json: boolean;
  /** Whether a person reads `out`: a program gets plainer text. */
  readonly terminal: boolean;
  /** Columns of the terminal; `Infinity` where there is none. */
  readonly width: number;
  /** Whether text may have colours. */
  readonly colour: boolean;
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal;
  /**
   * Gives the command more time to end after Ctrl-C, in ms, for one that serves others. A second Ctrl-C still ends it at
   * once. @default {it has 2 seconds}
   */
  endWithin?(time: number): void;
  /** Reads stdin. */
  input(): AsyncIterable<Uint8Array>;
  /** Set if the command runs for a client of a sidecar or a person in a chat. It must not use files then. */
  readonly guest?: {
    /**
     * Finds a method that the guest may call.
     *
     * @throws {CommandError} If there is none.
     */
    method(records: readonly ServiceRecord[], word: string): EndpointRecord;
    /** Metadata of the guest's calls: who it is, and their trace. */
    readonly metadata: Readonly<Record<string, string>>;
    /** The guest's account, if the server knows its callers. */
    readonly publisher?: EventPublisher | undefined;
  };
}

/** A caller for whom a server publishes. */
export interface EventPublisher {
  /** The account of its verified token, as events carry it. */
  readonly account: string | undefined;
  /** @throws {MuonError} If the topic is closed to it. */
  check(topic: string): void;
}

/** Flags of every command. */
export const COMMON_FLAGS = {
  json: { type: "boolean", help: "Print JSON" },
  timeout: { type: "duration", help: "Time for each call (default: 5s)" },
} as const satisfies OwnFlags;

/** Flags of the commands that can run at a sidecar. */
export const PROXY_FLAGS = {
  proxy_address: { type: "string", help: "Run the command at this muon sidecar: host:port or URL" },
  proxy_token: { type: "string", help: "The token of that sidecar" },
} as const satisfies OwnFlags;

/** The flag of the commands that can work with a Cloudflare Worker. */
export const WORKER_FLAGS = {
  worker: { type: "string", help: "Its URL; its secret is MUON_ADMIN_SECRET" },
} as const satisfies OwnFlags;

/** The names of those commands. */
export const WORKER_COMMANDS: readonly string[] = ["list", "get", "health", "call", "store"];

/** What one of a command's words is, so that completion can offer those that exist. */
export type Word = "command" | "service" | "method" | "topic" | "shell" | "any";

/** One command. */
export interface Command<F extends OwnFlags = OwnFlags> {
  /** What it does, in one line. */
  readonly summary: string;
  /** Its words: `SERVICE [METHOD]`. */
  readonly usage: string;
  /** What the words are. */
  readonly words: readonly Word[];
  /** Command lines that show it, without `muon`. */
  readonly examples: readonly string[];
  /** Flags of its own. @default {{}} */
  readonly flags?: F;
  /** muon's flags for services that it reads, beside those of a process that calls. @default {[]} */
  readonly serviceFlags?: readonly string[];
  /** Whether a section of its name in `muon.json` has defaults for its flags. @default {false} */
  readonly hasProjectSection?: boolean;
  /** Its flags that no variable sets, because those variables are meant for another command. @default {[]} */
  readonly withoutVariables?: readonly string[];
  /** More for `muon help COMMAND`. @default {nothing} */
  readonly details?: string;
  /** Lowest level that is logged unless a flag sets it. @default {"error"} */
  readonly logLevel?: "info" | "warn" | "error";
  /** Whether it runs until it is stopped, so that SIGTERM is its ordinary end. @default {false} */
  readonly serves?: boolean;
  /** What it opens. */
  readonly needs: "nothing" | "registry" | "mesh";
  /** Whether it changes something, so that guests need `--allow_changes`. @default {false} */
  readonly changes?: boolean | ((flags: OwnFlagValues<F>, words: readonly string[]) => boolean);
  /**
   * Runs it.
   *
   * @returns The exit code: 0, or 1 if something that was asked for is not well.
   * @throws {CommandError} That says what to do next.
   */
  run(io: Io, line: CommandLine<F & typeof COMMON_FLAGS>): Promise<number>;
}

/** Types a command by its flags. */
export function defineCommand<const F extends OwnFlags = Record<never, never>>(command: Command<F>): Command {
  return command as unknown as Command;
}

export { CommandError };

/**
 * Checks the values of {@link COMMON_FLAGS}.
 *
 * @throws {CommandError} If one is wrong.
 */
export function checkCommonFlags({ timeout }: CommandLine["flags"]): void {
  if (timeout === 0) throw wrongUse("--timeout must be more than 0", "--timeout 30s");
}

/** An error in how a command was written. */
export function wrongUse(message: string, next: string): CommandError {
  return new CommandError(message, { next, exitCode: 2 });
}

/** Rejects at Ctrl-C. A command that serves waits for it. */
export function interrupted({ signal }: Pick<Io, "signal">): Promise<never> {
  return new Promise((_, reject) => {
    if (signal.aborted) reject(signal.reason);
    else signal.addEventListener("abort", () => reject(signal.reason), { once: true });
  });
}

/** The reason of {@link Io.signal} after SIGTERM, with which a supervisor stops a server. */
export class Terminated extends Error {}

export { listOf } from "../../runtime/config/flag_list.ts";
