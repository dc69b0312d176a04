/**
 * One process of `muon dev`.
 *
 * @module
 */

import { type ChildProcess, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import process from "node:process";
import { isatty } from "node:tty";
import { TRACE_PAYLOADS } from "../../../runtime/model/span.ts";
import { PARENT_TERMINAL } from "../../../runtime/system/log.ts";
import { askToStop, killProcess, stoppable } from "../../process/child_process.ts";
import { argumentsFor, type Runtime, RUNTIME_VARIABLES } from "./program.ts";
import { inheritedVariables } from "./env_files.ts";
import { UNDER_DEV } from "../../../runtime/system/under_dev.ts";
import { endWithThisProcess } from "./watchdog.ts";

/** How muon, the runtimes and their debuggers say that a port is taken. */
const PORT_TAKEN = /EADDRINUSE|AddrInUse|(?:address is|address already|port \d+) in use/i;
/** What Node and Deno say when a program is over, and only an attached debugger keeps its process alive. */
const HELD_BY_DEBUGGER = /Waiting for (?:the debugger|inspector) to disconnect/;
/** So many characters of stderr are kept, as those words may arrive in two parts. */
const OVERLAP = 64;
/** How long stderr may stay open after the process has ended, in ms. A child of the process may have inherited it. */
const LAST_OUTPUT = 200;

/** What a process is started with. */
export interface ProcessOptions {
  /** Variables beside those of this process. */
  readonly env: Readonly<Record<string, string>>;
  /** The runtime that runs the file. */
  readonly runtime: Runtime;
  /** Arguments of the runtime. */
  readonly runtimeArgs: readonly string[];
  /** Where its stdout goes: 1, 2 for stderr, or to {@link ServiceProcess.stdout}. */
  readonly output: 1 | 2 | "pipe";
  /** Arguments of the program. @default {[]} */
  readonly args?: readonly string[];
}

/** Runs an entry file. */
export class ServiceProcess {
  /** The entry file. */
  readonly file: string;
  /** The runtime that runs it. */
  readonly runtime: Runtime;
  /** The ids of its nodes end with this id. */
  readonly id: string = randomUUID();
  /** When it was started, as `performance.now()`. */
  readonly startedAt: number = performance.now();
  /** Resolves with how the process has ended. */
  readonly ended: Promise<string>;
  /** Resolves if the process says that a port is taken. Any library may open a port, so only stderr can tell. */
  readonly portTaken: Promise<void>;
  readonly #child: ChildProcess;
  #isStopping = false;

  constructor(file: string, { env, runtime, runtimeArgs, output, args = [] }: ProcessOptions) {
    this.file = file;
    this.runtime = runtime;
    const own = {
      MUON_SERVER_ID: this.id,
      [UNDER_DEV]: "true",
      ...isatty(2) && { [PARENT_TERMINAL]: String(process.pid) },
    };
    const child = this.#child = stoppable((variables) =>
      spawn(runtime.path, [...argumentsFor(file, runtime), ...runtimeArgs, file, ...args], {
        env: {
          [TRACE_PAYLOADS]: "true",
          ...inheritedVariables(),
          ...env,
          ...RUNTIME_VARIABLES,
          ...variables,
          ...own,
        },
        stdio: ["ignore", output, "pipe"],
      })
    );
    endWithThisProcess(child);
    this.portTaken = new Promise((resolve) => {
      let text = "";
      child.stderr?.on("data", (chunk: Uint8Array) => {
        child.stderr!.pause();
        process.stderr.write(chunk, () => child.stderr!.resume());
        text = text.slice(-OVERLAP) + chunk;
        if (PORT_TAKEN.test(text)) resolve();
        if (this.#isStopping && HELD_BY_DEBUGGER.test(text)) this.kill();
      });
    });
    this.ended = new Promise((resolve) => {
      const end = (): void => resolve(`it ended with ${child.signalCode ?? `exit code ${child.exitCode}`}`);
      child.once("error", (error) => resolve(error.message));
      child.once("exit", () => setTimeout(end, LAST_OUTPUT));
      child.once("close", end);
    });
  }

  /** Its stdout, if the option `output` is `pipe`. */
  get stdout(): ChildProcess["stdout"] {
    return this.#child.stdout;
  }

  /** Its process id. */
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

  /** Asks the process to stop. Only the first call counts: at a second request, a service would drop its calls. */
  stop(): void {
    if (!this.#isStopping) askToStop(this.#child);
    this.#isStopping = true;
  }

  /** Ends the process at once. */
  kill(): void {
    killProcess(this.#child);
  }

  /** Asks the process to stop, kills it after `ms`, and resolves when it has ended. */
  async endWithin(ms: number): Promise<void> {
    this.stop();
    const timer = setTimeout(() => this.kill(), ms);
    await this.ended;
    clearTimeout(timer);
  }
}
