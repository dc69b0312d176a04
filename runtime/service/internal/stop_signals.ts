/**
 * Stops a program at SIGINT (Ctrl-C), SIGTERM and SIGHUP.
 *
 * @module
 */

import type { StopSignal, System } from "../../base/system/platform.ts";

/** How long a process may stay alive after a signal has stopped `run`, in ms. After this time it is forced to exit. */
const FORCED_EXIT_DELAY = 3_000;
/**
 * Signals within this time count as one signal, in ms. The reason is that `npx`, `bun run`, `tsx` and process managers
 * forward the Ctrl-C that the terminal has already sent to the whole process group.
 */
const DUPLICATE_SIGNAL_WINDOW = 500;

/** Options of {@link StopSignals}. */
export interface StopSignalsOptions {
  /** The clock, and the platform that reports signals. */
  readonly system: System;
  /** Stops the program. Called at the first signal. */
  readonly stop: () => void;
  /** Returns how many calls a stop has to wait for. After Ctrl-C in a terminal, a message shows this number. */
  readonly calls: () => number;
}

/** Listens for signals until it is disposed. The second signal ends the process at once. */
export class StopSignals implements Disposable {
  readonly #options: StopSignalsOptions;
  readonly #listeners: readonly Disposable[];
  /** When the first signal arrived, in ms on the monotonic clock. */
  #firstSignalAt: number | undefined;

  constructor(options: StopSignalsOptions) {
    this.#options = options;
    this.#listeners = (["SIGINT", "SIGTERM", "SIGHUP"] as const).map((signal) =>
      options.system.platform.onSignal(signal, () => this.#handleSignal(signal))
    );
  }

  /** Whether a signal has arrived. */
  get hasArrived(): boolean {
    return this.#firstSignalAt !== undefined;
  }

  #handleSignal(signal: StopSignal): void {
    const { system: { clock, platform }, stop } = this.#options;
    const now = clock.now();
    if (this.#firstSignalAt === undefined) {
      this.#firstSignalAt = now;
      if (signal === "SIGINT" && platform.isTerminal) this.#explainWait();
      stop();
    } else if (signal !== "SIGHUP" && now - this.#firstSignalAt >= DUPLICATE_SIGNAL_WINDOW) {
      platform.exit(130);
    }
  }

  #explainWait(): void {
    const callCount = this.#options.calls();
    if (callCount === 0) return;
    this.#options.system.platform.writeError(
      `muon: waiting for ${
        callCount === 1 ? "1 call" : `${callCount} calls`
      } to finish; press Ctrl-C again to end at once\n`,
    );
  }

  /**
   * If a signal has arrived, forces the process to exit soon, even if an unfinished handler or the program keeps it
   * alive.
   *
   * @param warn Called just before the forced exit.
   */
  leave(warn: () => void): void {
    if (this.#firstSignalAt === undefined) return;
    const { clock, platform } = this.#options.system;
    clock.after(FORCED_EXIT_DELAY, () => {
      warn();
      platform.exit();
    });
  }

  [Symbol.dispose](): void {
    for (const listener of this.#listeners) listener[Symbol.dispose]();
  }
}
