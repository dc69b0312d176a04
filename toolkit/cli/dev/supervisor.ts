/**
 * The processes of `muon dev`, one a file. A new one replaces the old one when it is ready, and callers know it.
 *
 * @module
 */

import { type ChildProcess, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import type { Clock, Registry } from "../../../plugin.ts";
import { askToStop, killProcess, stoppable } from "../../process/child_process.ts";
import { isReady, UNREADY } from "../../../runtime/model/readiness.ts";
import { placeOf } from "../services.ts";
import { argumentsFor, RUNTIME_VARIABLES } from "./program.ts";
import { type NodeOf, untilNodes } from "./registered.ts";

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
    /** Its failing checks, if it serves only because there is no ready process. */
    readonly unready?: string;
  }
  | { readonly event: "waiting"; readonly file: string; readonly pid: number; readonly unready: string }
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

/** The process of a file. */
interface Started {
  readonly file: string;
  /** The ids of its nodes end with this id. */
  readonly id: string;
  readonly child: ChildProcess;
  /** Resolves with how the process has ended. */
  readonly ended: Promise<string>;
  /** When it was started, as `performance.now()`. */
  readonly at: number;
}

/** Starts, replaces and stops processes. Disposing it ends them all. */
export class Supervisor implements AsyncDisposable {
  readonly #options: SupervisorOptions;
  /** The process that serves, by file. */
  readonly #current = new Map<string, Started>();
  /** The process that will serve when it is ready, by file. */
  readonly #waiting = new Map<string, Started>();
  /** All that have not ended, each with its end. */
  readonly #alive = new Map<ChildProcess, Promise<string>>();
  readonly #killAll = () => {
    for (const child of this.#alive.keys()) killProcess(child);
  };

  constructor(options: SupervisorOptions) {
    this.#options = options;
    // A second Ctrl-C ends this process at once.
    process.on("exit", this.#killAll);
  }

  /** The files whose processes run. */
  get files(): readonly string[] {
    return [...new Set([...this.#current.keys(), ...this.#waiting.keys()])];
  }

  /**
   * Starts a file anew, and resolves when the new process has registered or failed. An old process that is ready goes on
   * until the new process is ready.
   */
  async replace(file: string): Promise<void> {
    const { registry, clock, signal, report } = this.#options;
    this.#end(this.#waiting, file);
    const next = this.#start(file);
    const { id, child, ended } = next;
    const waiting = new AbortController();
    const timeout = clock.after(START_TIMEOUT, () => waiting.abort());
    const either = AbortSignal.any([signal, waiting.signal]);
    const outcome = await Promise.race([
      untilNodes(registry, (nodeOf) => nodeOf(id) !== undefined, either).then((nodeOf) =>
        nodeOf ?? `it did not register in the ${placeOf(registry)} within ${START_TIMEOUT / 1_000} s`
      ),
      ended.then((detail) =>
        child.exitCode === 0 ? "it ended without starting a service; call await run(…)" : detail
      ),
    ]).finally(() => {
      timeout.cancel();
      waiting.abort();
    });
    signal.throwIfAborted();
    if (typeof outcome === "string") return this.#fail(next, outcome);
    if (this.#mayServe(next, outcome)) return await this.#handOver(next, outcome);
    report({ event: "waiting", file, pid: child.pid!, unready: outcome(id)!.metadata[UNREADY]! });
    // The next change of the file must not wait for this process.
    this.#handOverLater(next).catch((error) => {
      if (!signal.aborted) this.#fail(next, String(error));
    });
  }

  /** Whether a new process is registered, and is ready or has no ready process to wait for. */
  #mayServe({ file, id }: Started, nodeOf: NodeOf): boolean {
    const node = nodeOf(id);
    const old = this.#current.get(file);
    const oldNode = old && nodeOf(old.id);
    return node !== undefined && (isReady(node) || oldNode === undefined || !isReady(oldNode));
  }

  async #handOverLater(next: Started): Promise<void> {
    const { registry, signal } = this.#options;
    const over = new AbortController();
    this.#waiting.set(next.file, next);
    const outcome = await Promise.race([
      untilNodes(registry, (nodeOf) => this.#mayServe(next, nodeOf), AbortSignal.any([signal, over.signal])),
      next.ended,
    ]).finally(() => over.abort());
    if (signal.aborted || this.#waiting.get(next.file) !== next) return;
    this.#waiting.delete(next.file);
    if (typeof outcome === "function") await this.#handOver(next, outcome);
    else this.#fail(next, outcome ?? `the ${placeOf(registry)} cannot be watched`);
  }

  async #handOver(next: Started, nodeOf: NodeOf): Promise<void> {
    const { signal, report } = this.#options;
    const { file, id, child, ended, at } = next;
    const ms = Math.round(performance.now() - at);
    const old = this.#current.get(file);
    this.#current.set(file, next);
    void ended.then((detail) => {
      if (this.#current.get(file) !== next) return;
      this.#current.delete(file);
      if (!signal.aborted) report({ event: "ended", file, detail });
    });
    if (old !== undefined) {
      await delay(HANDOVER, undefined, { signal });
      askToStop(old.child);
    }
    const unready = nodeOf(id)!.metadata[UNREADY];
    report({ event: "ready", file, id, pid: child.pid!, ms, ...unready !== undefined && { unready } });
  }

  #fail({ file, child }: Started, detail: string): void {
    askToStop(child);
    this.#options.report({ event: "failed", file, detail, running: this.#current.has(file) });
  }

  #end(processes: Map<string, Started>, file: string): void {
    const started = processes.get(file);
    processes.delete(file);
    if (started !== undefined) askToStop(started.child);
  }

  /** Stops the processes of a file. */
  stop(file: string): void {
    if (!this.files.includes(file)) return;
    this.#end(this.#waiting, file);
    this.#end(this.#current, file);
    this.#options.report({ event: "stopped", file });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const child of this.#alive.keys()) askToStop(child);
    await Promise.race([Promise.all(this.#alive.values()), delay(STOP_TIMEOUT, undefined, { ref: false })]);
    this.#killAll();
    await Promise.all(this.#alive.values());
    process.off("exit", this.#killAll);
  }

  #start(file: string): Started {
    const at = performance.now();
    const id = randomUUID();
    const { env, runtimeArgs, output } = this.#options;
    const child = stoppable((variables) =>
      spawn(process.execPath, [...argumentsFor(file), ...runtimeArgs, file], {
        env: { ...process.env, ...env, ...RUNTIME_VARIABLES, ...variables, MUON_SERVER_ID: id },
        stdio: ["ignore", output, 2],
      })
    );
    const ended = new Promise<string>((resolve) => {
      child.once("error", (error) => resolve(error.message));
      child.once("exit", (code, signal) => resolve(`it ended with ${signal ?? `exit code ${code}`}`));
    }).finally(() => this.#alive.delete(child));
    this.#alive.set(child, ended);
    return { file, id, child, ended, at };
  }
}
