/**
 * The work that waits for one server, and the timeout for that server's silence.
 *
 * @module
 */

import type { Clock, Timer } from "../system/clock.ts";
import { sharedTimers } from "../util/timer_wheel.ts";
import { afterSilence, type SilenceOptions } from "./silence.ts";

/** A request that has no response yet. */
export interface Work extends Omit<SilenceOptions, "hasReceived"> {
  /** Called if the server has been silent for too long. */
  readonly fail: (error: Error) => void;
}

/** Work may wait for its connection behind earlier work, so only the time of the oldest work runs. */
export class PendingWork {
  readonly #timers: Pick<Clock, "after">;
  readonly #hasReceived: () => boolean;
  /** From the oldest to the newest. */
  readonly #pending = new Set<Work>();
  #oldest: { readonly work: Work; readonly timer: Timer } | undefined;
  /** Set when the server has not responded in time. */
  #silence: Error | undefined;

  /** @param hasReceived As in {@link SilenceOptions}. */
  constructor(clock: Clock, hasReceived: () => boolean) {
    this.#timers = sharedTimers(clock);
    this.#hasReceived = hasReceived;
  }

  /** Adds work that was just sent. The work fails at once if the server has already been silent for too long. */
  add(work: Work): void {
    if (this.#silence !== undefined) return work.fail(this.#silence);
    this.#pending.add(work);
    if (this.#oldest === undefined) this.#time(work);
  }

  /** Removes work that has ended. */
  delete(work: Work): void {
    this.#pending.delete(work);
    if (this.#oldest?.work !== work) return;
    this.#oldest.timer.cancel();
    this.#oldest = undefined;
    const [next] = this.#pending;
    if (next !== undefined) this.#time(next);
  }

  #time(work: Work): void {
    const { timeout, sends } = work;
    const options = { timeout, sends, hasReceived: this.#hasReceived, progressed: this.#progressed };
    this.#oldest = { work, timer: afterSilence(this.#timers, options, () => this.#failAll(timeout)) };
  }

  /** All work may be waiting behind the transfer that has progressed. */
  readonly #progressed = (): void => this.#pending.forEach((work) => work.progressed?.());

  #failAll(timeout: number): void {
    this.#silence = new Error(`no response within ${timeout} ms`);
    const failed = [...this.#pending];
    this.#pending.clear();
    for (const work of failed) work.fail(this.#silence);
  }
}
