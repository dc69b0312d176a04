/**
 * The processes of `muon dev`, one a file. A new one replaces the old one when callers know it.
 *
 * @module
 */

import { type ChildProcess, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { BROKER_SERVICE } from "../../process/command_line.ts";
import type { Clock, Registry } from "../../../plugin.ts";
import { signalProcess } from "../../process/signal_process.ts";
import { placeOf } from "../services.ts";
import { argumentsFor, RUNTIME_VARIABLES } from "./program.ts";

/** How long a new process has to register, in ms. */
const START_TIMEOUT = 30_000;
/** How long callers need to hear of the new process from the registry, in ms. */
const HANDOVER = 150;
/** How long processes have to stop after Ctrl-C, in ms. The terminal ends this process after 2 seconds. */
const STOP_TIMEOUT = 1_500;

/** What happened to a file's process. */
export type DevEvent =
  | {
    readonly event: "ready";
    readonly file: string;
    readonly id: string;
    readonly pid: number;
    readonly ms: number;
  }
  | { readonly event: "failed"; readonly file: string; readonly detail: string; readonly running: boolean }
  | { readonly event: "stopped"; readonly file: string }
  | { readonly event: "ended"; readonly file: string; readonly detail: string };

/** What processes are started with. */
export interface SupervisorOptions {
  /** Where they register. */
  readonly registry: Registry;
  /** Limits the time that they have for it. */
  readonly clock: Clock;
  /** Ends the wait for them. */
  readonly signal: AbortSignal;
  /** Variables beside those of this process. */
  readonly env: Readonly<Record<string, string>>;
  /** Arguments of the runtime. */
  readonly runtimeArgs: readonly string[];
  /** Where their stdout goes: 1, or 2 for stderr. */
  readonly output: 1 | 2;
  /** Receives what happens. */
  report(event: DevEvent): void;
}

/** Starts, replaces and stops processes. Disposing it ends them all. */
export class Supervisor implements AsyncDisposable {
  readonly #options: SupervisorOptions;
  /** The process that serves, by file. */
  readonly #current = new Map<string, ChildProcess>();
  /** All that have not ended, each with its end. */
  readonly #alive = new Map<ChildProcess, Promise<string>>();
  readonly #killAll = () => {
    for (const child of this.#alive.keys()) signalProcess(child, "SIGKILL");
  };

  constructor(options: SupervisorOptions) {
    this.#options = options;
    // A second Ctrl-C ends this process at once.
    process.on("exit", this.#killAll);
  }

  /** The files whose processes run. */
  get files(): readonly string[] {
    return [...this.#current.keys()];
  }

  /** Starts a file anew. The old process stops when the new one is registered, and goes on if that fails. */
  async replace(file: string): Promise<void> {
    const { registry, clock, signal, report } = this.#options;
    const started = performance.now();
    const id = randomUUID();
    const { child, ended } = this.#start(file, id);
    const waiting = new AbortController();
    const timeout = clock.after(START_TIMEOUT, () => waiting.abort());
    const failure = await Promise.race([
      isRegistered(registry, { id, signal: AbortSignal.any([signal, waiting.signal]) }).then((
        found,
      ) =>
        found
          ? undefined
          : `it did not register in the ${placeOf(registry)} within ${START_TIMEOUT / 1_000} s`
      ),
      ended.then((detail) =>
        child.exitCode === 0 ? "it ended without starting a service; call await run(…)" : detail
      ),
    ]).finally(() => {
      timeout.cancel();
      waiting.abort();
    });
    signal.throwIfAborted();
    const old = this.#current.get(file);
    if (failure !== undefined) {
      signalProcess(child, "SIGTERM");
      return report({ event: "failed", file, detail: failure, running: old !== undefined });
    }
    const ms = Math.round(performance.now() - started);
    this.#current.set(file, child);
    void ended.then((detail) => {
      if (this.#current.get(file) !== child) return;
      this.#current.delete(file);
      if (!signal.aborted) report({ event: "ended", file, detail });
    });
    if (old !== undefined) {
      await delay(HANDOVER, undefined, { signal });
      signalProcess(old, "SIGTERM");
    }
    report({ event: "ready", file, id, pid: child.pid!, ms });
  }

  /** Stops the process of a file. */
  stop(file: string): void {
    const child = this.#current.get(file);
    if (child === undefined) return;
    this.#current.delete(file);
    signalProcess(child, "SIGTERM");
    this.#options.report({ event: "stopped", file });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const child of this.#alive.keys()) signalProcess(child, "SIGTERM");
    await Promise.race([Promise.all(this.#alive.values()), delay(STOP_TIMEOUT, undefined, { ref: false })]);
    this.#killAll();
    await Promise.all(this.#alive.values());
    process.off("exit", this.#killAll);
  }

  #start(file: string, id: string): { readonly child: ChildProcess; readonly ended: Promise<string> } {
    const { env, runtimeArgs, output } = this.#options;
    const child = spawn(process.execPath, [...argumentsFor(file), ...runtimeArgs, file], {
      env: { ...process.env, ...env, ...RUNTIME_VARIABLES, MUON_SERVER_ID: id },
      stdio: ["ignore", output, 2],
    });
    const ended = new Promise<string>((resolve) => {
      child.once("error", (error) => resolve(error.message));
      child.once("exit", (code, signal) => resolve(`it ended with ${signal ?? `exit code ${code}`}`));
    }).finally(() => this.#alive.delete(child));
    this.#alive.set(child, ended);
    return { child, ended };
  }
}

/** Waits until a node with this id is registered; `false` if `signal` ends the wait. */
async function isRegistered(
  registry: Registry,
  { id, signal }: { readonly id: string; readonly signal: AbortSignal },
): Promise<boolean> {
  for await (const event of registry.watch({ signal })) {
    if (event.type === "delete") continue;
    const services = event.type === "sync" ? event.services : [event.service];
    // The broker's record is there before the service's.
    if (
      services.some(({ name, nodes }) =>
        name !== BROKER_SERVICE && nodes.some((node) => node.id.endsWith(id))
      )
    ) {
      return true;
    }
  }
  return false;
}
