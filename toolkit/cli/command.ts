/**
 * The definition of a `muon` command. Its help text and shell completion are generated from the same object.
 *
 * @module
 */

import type { CommandLine } from "../process/command_line.ts";
import type { EndpointRecord, OwnFlags, OwnFlagValues, ServiceRecord } from "../../plugin.ts";
import { CommandError } from "../../runtime/config/settings.ts";

export { listOf, withOptionErrors as checked } from "../../runtime/config/settings.ts";

/** The input and output of a command, and the format of the output. */
export interface Io {
  /** Writes the command's result. Nothing else may be written here. */
  out(text: string): void;
  /** Writes errors, explanations and progress. */
  err(text: string): void;
  /** Whether the result is printed as JSON: `--json`. */
  readonly json: boolean;
  /** Whether `out` is a terminal that a person reads. Otherwise the text is plainer, for programs. */
  readonly terminal: boolean;
  /** Width of the terminal in columns; `Infinity` if there is no terminal. */
  readonly width: number;
  /** Whether text may have colours. */
  readonly colour: boolean;
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal;
  /**
   * Sets how long the command may take to end after Ctrl-C, in ms. Commands that run a server use it to get more time.
   * A second Ctrl-C still ends the command at once. @default {the command has 2 seconds}
   */
  setExitTimeout?(timeoutMs: number): void;
  /** Reads stdin. */
  input(): AsyncIterable<Uint8Array>;
  /**
   * Set if the command runs for a remote user: a client of a sidecar, or a person in a chat. The command must then not
   * use local files.
   */
  readonly guest?: {
    /**
     * Finds a method that the remote user may call.
     *
     * @throws {CommandError} If the method does not exist, or the user may not call it.
     */
    method(records: readonly ServiceRecord[], methodName: string): EndpointRecord;
    /** Metadata for the remote user's calls: the user's identity, and the trace context. */
    readonly metadata: Readonly<Record<string, string>>;
    /** The remote user's account for publishing events, if the server identifies its callers. */
    readonly publisher?: EventPublisher | undefined;
  };
}

/** A remote caller on whose behalf a server publishes events. */
export interface EventPublisher {
  /** The account in the caller's verified token, in the format in which events carry it. */
  readonly account: string | undefined;
  /** @throws {MuonError} If the caller may not publish to the topic. */
  checkMayPublish(topic: string): void;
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

/** The names of the commands that can work with a Cloudflare Worker. */
export const WORKER_COMMANDS: readonly string[] = ["list", "get", "health", "call", "store"];

/** The kind of a command's positional argument, so that shell completion can offer the existing values. */
export type ArgumentKind = "command" | "service" | "method" | "topic" | "shell" | "any";

/** An entry in the list of commands, which loads its command on demand. */
export interface CommandEntry {
  /** The command's name. */
  readonly name: string;
  /** Other names of the command, some of them from Go Micro. @default {none} */
  readonly aliases?: readonly string[];
  /** The heading under which the overview lists the command. If it is `undefined`, the overview leaves the command out. */
  readonly group?: "Look" | "Use" | "Build" | "Serve" | "Registry";
  /**
   * Whether the command can run for a remote user, at a sidecar or in a chat. Such a command must not start programs,
   * and may use files only through `input.ts` and `output_file.ts`.
   *
   * @default {false}
   */
  readonly remote?: boolean;
  /** Imports the command's module. */
  load(): Promise<{ readonly default: Command }>;
}

/** A command of the `muon` command line. */
export interface Command<F extends OwnFlags = OwnFlags> {
  /** What the command does, in one line. */
  readonly summary: string;
  /** The command's positional arguments, as the help shows them: `SERVICE [METHOD]`. */
  readonly usage: string;
  /** The kind of each positional argument, for shell completion. */
  readonly words: readonly ArgumentKind[];
  /** Example command lines, without the leading `muon`. */
  readonly examples: readonly string[];
  /** The flags that are specific to this command. @default {{}} */
  readonly flags?: F;
  /**
   * The service flags that the command also accepts, in addition to the flags of a process that only makes calls.
   * @default {[]}
   */
  readonly serviceFlags?: readonly string[];
  /**
   * Whether `muon.json` may have a section with the command's name, which holds defaults for the command's flags.
   * @default {false}
   */
  readonly hasProjectSection?: boolean;
  /** Runs before any flag or variable is read, and returns the arguments to use. @default {they stay as they are} */
  readonly prepare?: (args: readonly string[]) => readonly string[];
  /**
   * The command's flags that cannot be set by an environment variable, because those variables are meant for another
   * command. @default {[]}
   */
  readonly withoutVariables?: readonly string[];
  /** Additional text for `muon help COMMAND`. @default {nothing} */
  readonly details?: string;
  /** Lowest level that is logged unless a flag sets it. @default {"error"} */
  readonly logLevel?: "info" | "warn" | "error";
  /** Whether the command is a server that runs until it is stopped, so that SIGTERM is its normal end. @default {false} */
  readonly serves?: boolean;
  /** What the command needs to connect to. */
  readonly needs: "nothing" | "registry" | "mesh";
  /** Whether the command changes something, so that remote users need `--allow_changes`. @default {false} */
  readonly changes?: boolean | ((flags: OwnFlagValues<F>, positionalArgs: readonly string[]) => boolean);
  /**
   * Runs the command.
   *
   * @returns The exit code: 0, or 1 if the command found a problem in what it was asked to inspect or do.
   * @throws {CommandError} If the command fails. The error tells the user what to do next.
   */
  run(io: Io, commandLine: CommandLine<F & typeof COMMON_FLAGS>): Promise<number>;
}

/** Defines a command, and infers the types of its flag values from `flags`. */
export function defineCommand<const F extends OwnFlags = Record<never, never>>(command: Command<F>): Command {
  return command as unknown as Command;
}

export { CommandError };

/**
 * Checks the values of {@link COMMON_FLAGS}.
 *
 * @throws {CommandError} If a value is wrong.
 */
export function checkCommonFlags({ timeout }: CommandLine["flags"]): void {
  if (timeout === 0) throw wrongUse("--timeout must be more than 0", "--timeout 30s");
}

/** Returns a usage error, with exit code 2. `advice` tells the user what to write instead. */
export function wrongUse(message: string, advice: string): CommandError {
  return new CommandError(message, { next: advice, exitCode: 2 });
}

/**
 * Checks that a command which takes no name has got none.
 *
 * @param adviceFor Returns what to write instead of that name.
 * @throws {CommandError} If there is an argument.
 */
export function refuseArguments(
  commandName: string,
  [name]: readonly string[],
  adviceFor: (name: string) => string,
): void {
  if (name !== undefined) {
    throw wrongUse(`${commandName} takes no name, and ${name} was given`, adviceFor(name));
  }
}

/** Returns a promise that rejects at Ctrl-C. A command that runs a server waits for this promise. */
export function untilInterrupted({ signal }: Pick<Io, "signal">): Promise<never> {
  return new Promise((_, reject) => {
    if (signal.aborted) reject(signal.reason);
    else signal.addEventListener("abort", () => reject(signal.reason), { once: true });
  });
}

/** The abort reason of {@link Io.signal} after SIGTERM, which is how a supervisor stops a server. */
export class Terminated extends Error {}
