/**
 * Stops a program at SIGINT (Ctrl-C), SIGTERM and SIGHUP.
 *
 * @module
 */

import type { StopSignal, System } from "../system/platform.ts";

/** After a signal has stopped `run`, a process that something keeps alive exits after this time, in ms. */
const LEFTOVER = 3_000;
/**
 * Signals within this time count as one, in ms: `npx`, `bun run`, `tsx` and process managers forward the Ctrl-C that
 * the terminal has already sent to the whole process group.
 */
const ONE_SIGNAL = 500;

/** Options of {@link StopSignals}. */
export interface StopSignalsOptions {
  /** Clock, and the process that gets the signals. */
  readonly system: System;
  /** Stops the program. Called at the first signal. */
  readonly stop: () => void;
  /** Returns how many calls a stop waits for. After Ctrl-C in a terminal, a message says so. */
  readonly calls: () => number;
}

/** Listens for signals until it is disposed. The second signal ends the process at once. */
export class StopSignals implements Disposable {
  readonly #options: StopSignalsOptions;
  readonly #listeners: readonly Disposable[];
  /** When the first signal arrived, in ms on the steady clock. */
  #first: number | undefined;

  constructor(options: StopSignalsOptions) {
    this.#options = options;
    this.#listeners = (["SIGINT", "SIGTERM", "SIGHUP"] as const).map((signal) =>
      options.system.platform.onSignal(signal, () => this.#receive(signal))
    );
  }

  /** Whether a signal has arrived. */
  get hasArrived(): boolean {
    return this.#first !== undefined;
  }

  #receive(signal: StopSignal): void {
    const { system: { clock, platform }, stop } = this.#options;
    const now = clock.now();
    if (this.#first === undefined) {
      this.#first = now;
      if (signal === "SIGINT" && platform.isTerminal) this.#explainWait();
      stop();
    } else if (signal !== "SIGHUP" && now - this.#first >= ONE_SIGNAL) platform.exit(130);
  }

  #explainWait(): void {
    const calls = this.#options.calls();
    if (calls === 0) return;
    this.#options.system.platform.writeError(
      `muon: waiting for ${
        calls === 1 ? "1 call" : `${calls} calls`
      } to finish; press Ctrl-C again to end at once\n`,
    );
  }

  /**
   * After a signal, ends the process soon, even if an unfinished handler or the program keeps it alive.
   *
   * @param warn Called just before.
   */
  leave(warn: () => void): void {
    if (this.#first === undefined) return;
    const { clock, platform } = this.#options.system;
    clock.after(LEFTOVER, () => {
      warn();
      platform.exit();
    });
  }

  [Symbol.dispose](): void {
    for (const listener of this.#listeners) listener[Symbol.dispose]();
  }
}
