/**
 * The processes of `muon dev`, one a file. A new one replaces the old one when it is ready, and callers know it. If
 * both need the same port, the old process stops first.
 *
 * @module
 */

import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import type { Clock, Registry } from "../../../plugin.ts";
import { isReady, UNREADY } from "../../../runtime/model/record/readiness.ts";
import { placeOf } from "../services.ts";
import { DebugPorts } from "./debug_ports.ts";
import type { FileRuntimes } from "./file_runtime.ts";
import { OWN_RUNTIME, runtimeHint } from "./program.ts";
import { type NodeOf, untilNodes } from "./registered.ts";
import { type ProcessOptions, ServiceProcess } from "./service_process.ts";

/** A process that has not registered after this time is reported, in ms. It may still do so: the machine may be busy. */
const SLOW_START = 30_000;
/** How long callers need to hear of the new process from the registry, in ms. */
const HANDOVER = 150;
/** How long processes have to stop after Ctrl-C, in ms. The terminal ends this process after 2 seconds. */
const STOP_TIMEOUT = 1_500;
/** How long a process that holds a port has to stop, in ms. That is longer than a service's default `stopTimeout`. */
const RELEASE_TIMEOUT = 15_000;

/** What happened to a file's process. */
export type DevEvent =
  | {
    readonly event: "ready";
    readonly file: string;
    readonly id: string;
    readonly pid: number;
    readonly ms: number;
    /** Its runtime, if that is not the runtime of the command. */
    readonly runtime?: string;
    /** Its failing checks, if it serves only because there is no ready process. */
    readonly unready?: string;
  }
  | { readonly event: "waiting"; readonly file: string; readonly pid: number; readonly unready: string }
  | { readonly event: "starting"; readonly file: string; readonly detail: string }
  | {
    readonly event: "failed";
    readonly file: string;
    readonly detail: string;
    readonly running: boolean;
    /** The file with a syntax error. */
    readonly broken?: string;
    /** Why the runtime may fail to start a correct file. */
    readonly hint?: string | undefined;
  }
  | { readonly event: "stopped"; readonly file: string }
  | { readonly event: "ended"; readonly file: string; readonly detail: string };

/** What processes are started with. */
export interface SupervisorOptions extends Omit<ProcessOptions, "runtime"> {
  /** Chooses the runtime of each file. */
  readonly runtimes: FileRuntimes;
  /** Where they register. */
  readonly registry: Registry;
  /** Measures how long they take. */
  readonly clock: Clock;
  /** Ends the wait for them. */
  readonly signal: AbortSignal;
  /** Returns the file with a syntax error that an entry file imports. */
  brokenFile(file: string): Promise<string | undefined>;
  /** Receives what happens. */
  report(event: DevEvent): void;
}

/** The `detail` of a file that has ended without an error. */
export const NO_SERVICE = "it ended without starting a service; call await run(…)";

/** Starts, replaces and stops processes. Disposing it ends them all. */
export class Supervisor implements AsyncDisposable {
  readonly #options: SupervisorOptions;
  readonly #debugPorts: DebugPorts;
  /** The process that serves, by file. */
  readonly #current = new Map<string, ServiceProcess>();
  /** Cancels the latest start of each file. */
  readonly #starts = new Map<string, AbortController>();
  /** The files whose processes cannot overlap. */
  readonly #withFixedPort = new Set<string>();
  /** All that have not ended. */
  readonly #alive = new Set<ServiceProcess>();
  readonly #killAll = () => {
    for (const each of this.#alive) each.kill();
  };

  constructor(options: SupervisorOptions) {
    this.#options = options;
    this.#debugPorts = new DebugPorts(options.runtimeArgs);
    // A second Ctrl-C ends this process at once.
    process.on("exit", this.#killAll);
  }

  /** The files that were started, and not stopped. */
  get files(): readonly string[] {
    return [...this.#starts.keys()];
  }

  /**
   * Starts a file anew, in place of a start that is under way. An old process that is ready goes on until the new process
   * is ready. Resolves at the first report about the new process, and never rejects.
   */
  replace(file: string): Promise<void> {
    const start = new AbortController();
    this.#starts.get(file)?.abort();
    this.#starts.set(file, start);
    const signal = AbortSignal.any([this.#options.signal, start.signal]);
    return new Promise((resolve) => {
      const report = (event: DevEvent): void => {
        if (!signal.aborted) this.#options.report(event);
        resolve();
      };
      this.#run(file, { signal, report })
        .catch((error) =>
          report({ event: "failed", file, detail: String(error), running: this.#current.has(file) })
        )
        .finally(resolve);
    });
  }

  /** Stops the processes of a file. */
  stop(file: string): void {
    const processes = this.#processesOf(file);
    this.#starts.get(file)?.abort();
    this.#starts.delete(file);
    this.#current.delete(file);
    for (const each of processes) each.stop();
    if (processes.length > 0) this.#options.report({ event: "stopped", file });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const start of this.#starts.values()) start.abort();
    this.#current.clear();
    await Promise.all([...this.#alive].map((each) => each.endWithin(STOP_TIMEOUT)));
    process.off("exit", this.#killAll);
  }

  /** Runs one process of a file, from its start to its end. */
  async #run(file: string, start: Start): Promise<void> {
    const { signal, report } = start;
    const { runtimes } = this.#options;
    const runtime = await (start.isSecondTry ? runtimes.of(file) : runtimes.choose(file));
    signal.throwIfAborted();
    if (this.#debugPorts.areFixed || this.#withFixedPort.has(file)) {
      this.#current.delete(file);
      await Promise.all(this.#processesOf(file).map((old) => old.endWithin(RELEASE_TIMEOUT)));
    }
    signal.throwIfAborted();
    const overlaps = this.#processesOf(file).length > 0;
    const next = new ServiceProcess(file, {
      ...this.#options,
      runtime,
      runtimeArgs: this.#debugPorts.argumentsFor(file, runtime),
    });
    this.#alive.add(next);
    void next.ended.then(() => this.#alive.delete(next));
    if (overlaps) {
      void next.portTaken.then(() => signal.aborted ? undefined : this.#replaceWithoutOverlap(file));
    }
    const nodeOf = await this.#untilMayServe(next, start).catch((error) => {
      next.stop();
      throw error;
    });
    if (nodeOf !== undefined) return await this.#serve(next, nodeOf, start);
    const detail = next.hasSucceeded ? NO_SERVICE : await next.ended;
    const broken = await this.#options.brokenFile(file);
    // The change may need another runtime, as the first decorator of a file does.
    const mayMove = !next.hasSucceeded && !start.isSecondTry;
    if (mayMove && await runtimes.moveOn(file, runtime)) {
      return await this.#run(file, { ...start, isSecondTry: true });
    }
    const cause = broken ? { broken } : { hint: runtimeHint(file, runtime) };
    report({ event: "failed", file, detail, running: this.#current.has(file), ...cause });
  }

  #replaceWithoutOverlap(file: string): Promise<void> {
    this.#withFixedPort.add(file);
    this.#options.report({
      event: "starting",
      file,
      detail: "has a fixed port, so the old process stops first from now on",
    });
    return this.replace(file);
  }

  /**
   * Waits until a new process is registered, and is ready or has no ready process to wait for. Returns `undefined` if the
   * process ends before that.
   */
  async #untilMayServe(
    { file, id, pid, ended }: ServiceProcess,
    { signal, report }: Start,
  ): Promise<NodeOf | undefined> {
    const { registry, clock } = this.#options;
    const slow = clock.after(SLOW_START, () => {
      const detail = `has not registered in the ${placeOf(registry)} after ${
        SLOW_START / 1_000
      } s; still waiting`;
      report({ event: "starting", file, detail });
    });
    let isWaiting = false;
    const mayServe = (nodeOf: NodeOf): boolean => {
      const node = nodeOf(id);
      if (node === undefined) return false;
      slow.cancel();
      const old = this.#current.get(file);
      const oldNode = old && nodeOf(old.id);
      if (isReady(node) || oldNode === undefined || !isReady(oldNode)) return true;
      if (!isWaiting) report({ event: "waiting", file, pid, unready: node.metadata[UNREADY]! });
      isWaiting = true;
      return false;
    };
    const over = new AbortController();
    const outcome = await Promise.race([
      untilNodes(registry, mayServe, AbortSignal.any([signal, over.signal])),
      ended,
    ])
      .finally(() => {
        slow.cancel();
        over.abort();
      });
    signal.throwIfAborted();
    if (outcome === undefined) throw new Error(`the ${placeOf(registry)} cannot be watched`);
    return typeof outcome === "function" ? outcome : undefined;
  }

  async #serve(next: ServiceProcess, nodeOf: NodeOf, { report }: Start): Promise<void> {
    const { file, id, pid, ended, startedAt, runtime } = next;
    const ms = Math.round(performance.now() - startedAt);
    const old = this.#current.get(file);
    this.#current.set(file, next);
    if (old !== undefined) {
      await delay(HANDOVER);
      old.stop();
    }
    const unready = nodeOf(id)!.metadata[UNREADY];
    report({
      event: "ready",
      file,
      id,
      pid,
      ms,
      ...runtime !== OWN_RUNTIME && { runtime: runtime.name },
      ...unready !== undefined && { unready },
    });
    const detail = await ended;
    if (this.#current.get(file) !== next) return;
    this.#current.delete(file);
    // A later start that has failed leaves this process in charge, so its end is still news.
    if (!this.#options.signal.aborted) this.#options.report({ event: "ended", file, detail });
  }

  #processesOf(file: string): readonly ServiceProcess[] {
    return [...this.#alive].filter((each) => each.file === file);
  }
}

/** One start of a file. The next start aborts its signal, and silences its reports. */
type Start = Pick<SupervisorOptions, "signal" | "report"> & { readonly isSecondTry?: boolean };
