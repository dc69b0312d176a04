/**
 * Supervises the processes of `muon dev`, one for each entry file. A new process replaces the old one once the new one
 * is ready and callers have had time to discover it. If both need the same port, the old process stops first.
 *
 * @module
 */

import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import type { Clock, Registry } from "../../../plugin.ts";
import { isReady, UNREADY } from "../../../runtime/base/model/record/readiness.ts";
import { registryLabelOf } from "../services.ts";
import { DebugPorts } from "./debug_ports.ts";
import type { FileRuntimes } from "./file_runtime.ts";
import { OWN_RUNTIME, runtimeHint } from "./program.ts";
import { type NodeLookup, waitForRegisteredNodes } from "./registered.ts";
import { type ProcessOptions, ServiceProcess } from "./service_process.ts";

/**
 * A process that has not registered after this time is reported as slow, in ms. The wait continues, because the machine
 * may only be busy.
 */
const SLOW_START_THRESHOLD = 30_000;
/**
 * How long the old process keeps running after the new one is ready, in ms, so that callers can learn of the new
 * process from the registry.
 */
const HANDOVER_DELAY = 150;
/**
 * How long the processes get to stop after Ctrl-C, in ms. It must be short, because `muon dev` itself is ended after 2
 * seconds.
 */
const STOP_TIMEOUT = 1_500;
/**
 * How long an old process gets to stop and release its fixed port, in ms. This is longer than a service's default
 * `stopTimeout`.
 */
const PORT_RELEASE_TIMEOUT = 15_000;

/** An event in the life of an entry file's process. */
export type DevEvent =
  | {
    readonly event: "ready";
    readonly file: string;
    readonly id: string;
    readonly pid: number;
    readonly ms: number;
    /** The process's runtime, if it differs from the runtime of the command. */
    readonly runtime?: string;
    /**
     * The process's failing readiness checks. Set if the process serves although it is not ready, because no ready
     * process exists.
     */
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

/** The options with which the supervisor starts processes. */
export interface SupervisorOptions extends Omit<ProcessOptions, "runtime"> {
  /** Chooses the runtime of each file. */
  readonly runtimes: FileRuntimes;
  /** The registry in which the processes register. */
  readonly registry: Registry;
  /** The clock that measures how long a start takes. */
  readonly clock: Clock;
  /** Aborts the wait for processes that are still starting. */
  readonly signal: AbortSignal;
  /** Returns a file with a syntax error among the imports of an entry file, if there is one. */
  findBrokenFile(file: string): Promise<string | undefined>;
  /** Receives each event of the processes. */
  report(event: DevEvent): void;
}

/**
 * The `detail` of the failure that is reported if a file's process ends without an error, but has not started a
 * service.
 */
export const NO_SERVICE_DETAIL = "it ended without starting a service; call await run(…)";

/** Starts, replaces and stops processes. Disposing it ends them all. */
export class Supervisor implements AsyncDisposable {
  readonly #options: SupervisorOptions;
  readonly #debugPorts: DebugPorts;
  /** The process that currently serves, by entry file. */
  readonly #servingProcessByFile = new Map<string, ServiceProcess>();
  /** The controller that cancels the latest start, by entry file. */
  readonly #startControllersByFile = new Map<string, AbortController>();
  /** The entry files that use a fixed port, so that their old and new processes cannot run at the same time. */
  readonly #filesWithFixedPort = new Set<string>();
  /** All processes that have not ended yet. */
  readonly #liveProcesses = new Set<ServiceProcess>();
  readonly #killAllProcesses = () => {
    for (const child of this.#liveProcesses) child.kill();
  };

  constructor(options: SupervisorOptions) {
    this.#options = options;
    this.#debugPorts = new DebugPorts(options.runtimeArgs);
    // Kill the children at exit, because a second Ctrl-C ends this process at once, without a graceful stop.
    process.on("exit", this.#killAllProcesses);
  }

  /** The files that were started, and not stopped. */
  get files(): readonly string[] {
    return [...this.#startControllersByFile.keys()];
  }

  /**
   * Starts a new process for a file, and cancels any start of that file that is still in progress. An old process that
   * is ready keeps serving until the new process is ready. Resolves at the first report about the new process, and
   * never rejects.
   */
  replace(file: string): Promise<void> {
    const startController = new AbortController();
    this.#startControllersByFile.get(file)?.abort();
    this.#startControllersByFile.set(file, startController);
    const signal = AbortSignal.any([this.#options.signal, startController.signal]);
    return new Promise((resolve) => {
      const report = (event: DevEvent): void => {
        if (!signal.aborted) this.#options.report(event);
        resolve();
      };
      this.#runProcess(file, { signal, report })
        .catch((error) =>
          report({
            event: "failed",
            file,
            detail: String(error),
            running: this.#servingProcessByFile.has(file),
          })
        )
        .finally(resolve);
    });
  }

  /** Stops the processes of a file. */
  stop(file: string): void {
    const processes = this.#processesOf(file);
    this.#startControllersByFile.get(file)?.abort();
    this.#startControllersByFile.delete(file);
    this.#servingProcessByFile.delete(file);
    for (const child of processes) child.stop();
    if (processes.length > 0) this.#options.report({ event: "stopped", file });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const startController of this.#startControllersByFile.values()) startController.abort();
    this.#servingProcessByFile.clear();
    await Promise.all([...this.#liveProcesses].map((child) => child.endWithin(STOP_TIMEOUT)));
    process.off("exit", this.#killAllProcesses);
  }

  /** Runs one process of a file, from its start to its end. */
  async #runProcess(file: string, startAttempt: StartAttempt): Promise<void> {
    const { signal, report } = startAttempt;
    const { runtimes: fileRuntimes } = this.#options;
    const runtime =
      await (startAttempt.isSecondTry
        ? fileRuntimes.currentRuntimeOf(file)
        : fileRuntimes.chooseRuntime(file));
    signal.throwIfAborted();
    if (this.#debugPorts.areFixed || this.#filesWithFixedPort.has(file)) {
      this.#servingProcessByFile.delete(file);
      await Promise.all(
        this.#processesOf(file).map((oldProcess) => oldProcess.endWithin(PORT_RELEASE_TIMEOUT)),
      );
    }
    signal.throwIfAborted();
    const hasOtherProcesses = this.#processesOf(file).length > 0;
    const newProcess = new ServiceProcess(file, {
      ...this.#options,
      runtime,
      runtimeArgs: this.#debugPorts.argumentsFor(file, runtime),
    });
    this.#liveProcesses.add(newProcess);
    void newProcess.whenEnded.then(() => this.#liveProcesses.delete(newProcess));
    if (hasOtherProcesses) {
      void newProcess.whenPortConflicts.then(() =>
        signal.aborted ? undefined : this.#replaceWithoutOverlap(file)
      );
    }
    const findNodeOfProcess = await this.#untilMayServe(newProcess, startAttempt).catch((error) => {
      newProcess.stop();
      throw error;
    });
    if (findNodeOfProcess !== undefined) {
      return await this.#switchToProcess(newProcess, findNodeOfProcess, startAttempt);
    }
    const exitDescription = newProcess.hasSucceeded ? NO_SERVICE_DETAIL : await newProcess.whenEnded;
    const brokenFile = await this.#options.findBrokenFile(file);
    // After a crash, try another runtime once: the edit may need it, such as when a file gets its first decorator.
    const maySwitchRuntime = !newProcess.hasSucceeded && !startAttempt.isSecondTry;
    if (maySwitchRuntime && await fileRuntimes.switchAfterFailure(file, runtime)) {
      return await this.#runProcess(file, { ...startAttempt, isSecondTry: true });
    }
    const failureCauseFields = brokenFile ? { broken: brokenFile } : { hint: runtimeHint(file, runtime) };
    report({
      event: "failed",
      file,
      detail: exitDescription,
      running: this.#servingProcessByFile.has(file),
      ...failureCauseFields,
    });
  }

  #replaceWithoutOverlap(file: string): Promise<void> {
    this.#filesWithFixedPort.add(file);
    this.#options.report({
      event: "starting",
      file,
      detail: "has a fixed port, so the old process stops first from now on",
    });
    return this.replace(file);
  }

  /**
   * Waits until a new process may serve: it is registered, and either it is ready or there is no ready old process.
   * Returns `undefined` if the process ends before that.
   */
  async #untilMayServe(
    { file, id: muonProcessId, pid, whenEnded: processEndedPromise }: ServiceProcess,
    { signal, report }: StartAttempt,
  ): Promise<NodeLookup | undefined> {
    const { registry, clock } = this.#options;
    const slowStartTimer = clock.after(SLOW_START_THRESHOLD, () => {
      const slowStartMessage = `has not registered in the ${registryLabelOf(registry)} after ${
        SLOW_START_THRESHOLD / 1_000
      } s; still waiting`;
      report({ event: "starting", file, detail: slowStartMessage });
    });
    let hasReportedWaiting = false;
    const mayServe = (findNodeOfProcess: NodeLookup): boolean => {
      const node = findNodeOfProcess(muonProcessId);
      if (node === undefined) return false;
      slowStartTimer.cancel();
      const oldProcess = this.#servingProcessByFile.get(file);
      const oldNode = oldProcess && findNodeOfProcess(oldProcess.id);
      if (isReady(node) || oldNode === undefined || !isReady(oldNode)) return true;
      if (!hasReportedWaiting) report({ event: "waiting", file, pid, unready: node.metadata[UNREADY]! });
      hasReportedWaiting = true;
      return false;
    };
    const waitController = new AbortController();
    const nodeLookupOrExitText = await Promise.race([
      waitForRegisteredNodes(registry, mayServe, AbortSignal.any([signal, waitController.signal])),
      processEndedPromise,
    ])
      .finally(() => {
        slowStartTimer.cancel();
        waitController.abort();
      });
    signal.throwIfAborted();
    if (nodeLookupOrExitText === undefined) {
      throw new Error(`the ${registryLabelOf(registry)} cannot be watched`);
    }
    return typeof nodeLookupOrExitText === "function" ? nodeLookupOrExitText : undefined;
  }

  async #switchToProcess(
    newProcess: ServiceProcess,
    findNodeOfProcess: NodeLookup,
    { report }: StartAttempt,
  ): Promise<void> {
    const { file, id: muonProcessId, pid, whenEnded: processEndedPromise, startedAt, runtime } = newProcess;
    const startupMs = Math.round(performance.now() - startedAt);
    const oldProcess = this.#servingProcessByFile.get(file);
    this.#servingProcessByFile.set(file, newProcess);
    if (oldProcess !== undefined) {
      await delay(HANDOVER_DELAY);
      oldProcess.stop();
    }
    const unreadyChecksText = findNodeOfProcess(muonProcessId)!.metadata[UNREADY];
    report({
      event: "ready",
      file,
      id: muonProcessId,
      pid,
      ms: startupMs,
      ...runtime !== OWN_RUNTIME && { runtime: runtime.name },
      ...unreadyChecksText !== undefined && { unready: unreadyChecksText },
    });
    const exitDescription = await processEndedPromise;
    if (this.#servingProcessByFile.get(file) !== newProcess) return;
    this.#servingProcessByFile.delete(file);
    // Report through the supervisor, and not through this start, which a later start may have silenced. If that later
    // start failed, this process was still serving, so its end must be reported.
    if (!this.#options.signal.aborted) {
      this.#options.report({ event: "ended", file, detail: exitDescription });
    }
  }

  #processesOf(file: string): readonly ServiceProcess[] {
    return [...this.#liveProcesses].filter((child) => child.file === file);
  }
}

/** One attempt to start a file. The next start of the file aborts this attempt's signal, and silences its reports. */
type StartAttempt = Pick<SupervisorOptions, "signal" | "report"> & { readonly isSecondTry?: boolean };
