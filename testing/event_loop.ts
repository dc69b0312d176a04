/**
 * The event loop of a simulated process. All timers and I/O of the process go through this loop, so that a test can
 * block or crash the process.
 *
 * @module
 */

import { type Clock, outsideOfTime, sleep, type Timer } from "../runtime/base/system/clock.ts";

/** The event loop for one run of a simulated process, from its start to its crash. It is also the clock of that process. */
export class EventLoop implements Clock {
  /** Name of the process. */
  readonly name: string;
  /** The name of the machine on which the process runs. */
  readonly machine: string;
  readonly #clock: Clock;
  readonly #crashHandlers = new Set<() => void>();
  readonly #delayedTimers: (() => void)[] = [];
  readonly #delayedEvents: (() => void)[] = [];
  #blockedUntil: number | undefined;
  #hasCrashed = false;

  /** @param clock The clock that all processes share. */
  constructor(clock: Clock, { name, machine }: { readonly name: string; readonly machine: string }) {
    this.#clock = clock;
    this.name = name;
    this.machine = machine;
  }

  /** Whether the process has crashed. */
  get crashed(): boolean {
    return this.#hasCrashed;
  }

  /** The time on the monotonic clock, in ms. */
  now(): number {
    return this.#clock.now();
  }

  /** The wall-clock time, in ms since the epoch. */
  wall(): number {
    return this.#clock.wall();
  }

  /**
   * Calls `callback` after `ms`. The call is delayed while the process is blocked, and never happens if the process has
   * crashed.
   */
  after(ms: number, callback: () => void): Timer {
    let isCancelled = false;
    const timer = this.#clock.after(ms, () => {
      if (this.#hasCrashed) return;
      if (this.#blockedUntil === undefined) callback();
      else this.#delayedTimers.push(() => isCancelled || callback());
    });
    return {
      cancel() {
        isCancelled = true;
        timer.cancel();
      },
    };
  }

  /** Stops the virtual time of all processes until work that takes real time has finished. */
  async outside<T>(work: Promise<T>): Promise<T> {
    await outsideOfTime(this.#clock, work.catch(() => {}));
    await sleep(this, 0);
    return await work;
  }

  /**
   * Runs the handler of an I/O event. The handler is delayed while the process is blocked, and never runs if the
   * process has crashed.
   */
  handle(event: () => void): void {
    if (this.#hasCrashed) return;
    if (this.#blockedUntil === undefined) event();
    else this.#delayedEvents.push(event);
  }

  /**
   * Blocks the process, so that it runs nothing for `ms`. Afterwards, overdue timers run before waiting I/O, as on the
   * real runtimes.
   */
  block(ms: number): void {
    if (this.#blockedUntil === undefined) this.#clock.after(ms, () => this.#catchUp());
    this.#blockedUntil = Math.max(this.#blockedUntil ?? 0, this.now() + ms);
  }

  /**
   * Runs the callbacks that were delayed by a block. It runs one callback at a time, so that each callback's microtasks
   * run before the next callback.
   */
  #catchUp(): void {
    if (this.#hasCrashed) return;
    const timeLeft = this.#blockedUntil! - this.now();
    if (timeLeft > 0) return void this.#clock.after(timeLeft, () => this.#catchUp());
    const nextTask = this.#delayedTimers.shift() ?? this.#delayedEvents.shift();
    if (nextTask === undefined) return this.#blockedUntil = undefined;
    this.#clock.after(0, () => this.#catchUp());
    nextTask();
  }

  /**
   * Registers a clean-up that the operating system would perform when the process ends, such as closing a socket.
   *
   * @returns A function that removes the clean-up again.
   */
  onCrash(release: () => void): () => void {
    if (this.#hasCrashed) release();
    else this.#crashHandlers.add(release);
    return () => void this.#crashHandlers.delete(release);
  }

  /** Ends the process, as `kill -9` does. */
  crash(): void {
    this.#hasCrashed = true;
    this.#delayedTimers.length = this.#delayedEvents.length = 0;
    for (const crashHandler of [...this.#crashHandlers]) crashHandler();
    this.#crashHandlers.clear();
  }
}
