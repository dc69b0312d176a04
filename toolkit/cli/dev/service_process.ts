/**
 * A child process of `muon dev`, which runs one entry file.
 *
 * @module
 */

import { type ChildProcess, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import process from "node:process";
import { isatty } from "node:tty";
import { TRACE_PAYLOADS } from "../../../runtime/base/model/span.ts";
import { PARENT_TERMINAL } from "../../../runtime/base/log/log.ts";
import { askToStop, killProcess, stoppable } from "../../process/child_process.ts";
import { type Runtime, RUNTIME_VARIABLES, runtimeArgumentsFor } from "./program.ts";
import { inheritedVariables } from "./env_files.ts";
import { UNDER_DEV } from "../../../runtime/base/system/under_dev.ts";
import { endWithThisProcess } from "./watchdog.ts";

/** Matches the messages with which muon, the runtimes and their debuggers report that a port is in use. */
const PORT_IN_USE_PATTERN = /EADDRINUSE|AddrInUse|(?:address is|address already|port \d+) in use/i;
/**
 * Matches the message that Node and Deno print when a program has finished, and only an attached debugger keeps its
 * process alive.
 */
const HELD_BY_DEBUGGER_PATTERN = /Waiting for (?:the debugger|inspector) to disconnect/;
/** How many trailing characters of stderr are kept for matching, because a message may be split across two chunks. */
const STDERR_TAIL_LENGTH = 64;
/**
 * How long to wait for stderr to close after the process has exited, in ms. A child of the process may have inherited
 * stderr, and may keep it open.
 */
const STDERR_CLOSE_TIMEOUT = 200;

/** The options with which a process is started. */
export interface ProcessOptions {
  /** Environment variables, in addition to those of this process. */
  readonly env: Readonly<Record<string, string>>;
  /** The runtime that runs the file. */
  readonly runtime: Runtime;
  /** Arguments of the runtime. */
  readonly runtimeArgs: readonly string[];
  /** Where the process's stdout goes: 1 for stdout, 2 for stderr, or `pipe` for {@link ServiceProcess.stdout}. */
  readonly stdoutTarget: 1 | 2 | "pipe";
  /** Arguments of the program. @default {[]} */
  readonly args?: readonly string[];
}

/** A child process that runs an entry file. */
export class ServiceProcess {
  /** The entry file. */
  readonly file: string;
  /** The runtime that runs the entry file. */
  readonly runtime: Runtime;
  /** The id of the process. The ids of the nodes that the process registers end with this id. */
  readonly id: string = randomUUID();
  /** When the process was started, as a value of `performance.now()`. */
  readonly startedAt: number = performance.now();
  /** Resolves when the process has ended, with a text that says how it ended. */
  readonly whenEnded: Promise<string>;
  /**
   * Resolves if the process reports on stderr that a port is in use. Any library may open a port, so stderr is the only
   * way to detect this.
   */
  readonly whenPortConflicts: Promise<void>;
  readonly #child: ChildProcess;
  #isStopping = false;

  constructor(file: string, { env, runtime, runtimeArgs, stdoutTarget, args = [] }: ProcessOptions) {
    this.file = file;
    this.runtime = runtime;
    const devVariables = {
      MUON_SERVER_ID: this.id,
      [UNDER_DEV]: "true",
      ...isatty(2) && { [PARENT_TERMINAL]: String(process.pid) },
    };
    const child = this.#child = stoppable((stopFileVariables) =>
      spawn(runtime.path, [...runtimeArgumentsFor(file, runtime), ...runtimeArgs, file, ...args], {
        env: {
          [TRACE_PAYLOADS]: "true",
          ...inheritedVariables(),
          ...env,
          ...RUNTIME_VARIABLES,
          ...stopFileVariables,
          ...devVariables,
        },
        stdio: ["ignore", stdoutTarget, "pipe"],
      })
    );
    endWithThisProcess(child);
    this.whenPortConflicts = new Promise((resolve) => {
      let stderrTail = "";
      child.stderr?.on("data", (chunk: Uint8Array) => {
        child.stderr!.pause();
        process.stderr.write(chunk, () => child.stderr!.resume());
        stderrTail = stderrTail.slice(-STDERR_TAIL_LENGTH) + chunk;
        if (PORT_IN_USE_PATTERN.test(stderrTail)) resolve();
        if (this.#isStopping && HELD_BY_DEBUGGER_PATTERN.test(stderrTail)) this.kill();
      });
    });
    this.whenEnded = new Promise((resolve) => {
      const reportExit = (): void =>
        resolve(`it ended with ${child.signalCode ?? `exit code ${child.exitCode}`}`);
      child.once("error", (error) => resolve(error.message));
      child.once("exit", () => setTimeout(reportExit, STDERR_CLOSE_TIMEOUT));
      child.once("close", reportExit);
    });
  }

  /** The process's stdout, if the option `stdoutTarget` is `pipe`. */
  get stdout(): ChildProcess["stdout"] {
    return this.#child.stdout;
  }

  /** The process id of the operating system. */
  get pid(): number {
    return this.#child.pid!;
  }

  /** Whether the process was asked to stop. */
  get isStopping(): boolean {
    return this.#isStopping;
  }

  /** Whether the process has ended with exit code 0. */
  get hasSucceeded(): boolean {
    return this.#child.exitCode === 0;
  }

  /**
   * Asks the process to stop gracefully. Later calls do nothing, because a second stop request would make a service
   * drop its running calls.
   */
  stop(): void {
    if (!this.#isStopping) askToStop(this.#child);
    this.#isStopping = true;
  }

  /** Ends the process at once. */
  kill(): void {
    killProcess(this.#child);
  }

  /** Asks the process to stop, kills it after `timeoutMs`, and resolves when it has ended. */
  async endWithin(timeoutMs: number): Promise<void> {
    this.stop();
    const timer = setTimeout(() => this.kill(), timeoutMs);
    await this.whenEnded;
    clearTimeout(timer);
  }
}
