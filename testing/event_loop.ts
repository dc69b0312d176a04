/**
 * The event loop of a simulated process. Its timers and its I/O go through it, so that a test can block or crash it.
 *
 * @module
 */

import { type Clock, outsideOfTime, sleep, type Timer } from "../runtime/system/clock.ts";

/** One run of a process, from its start to its crash. It is also the clock of that process. */
export class EventLoop implements Clock {
  /** Name of the process. */
  readonly name: string;
  /** Name of its machine. */
  readonly machine: string;
  readonly #clock: Clock;
  readonly #resources = new Set<() => void>();
  readonly #lateTimers: (() => void)[] = [];
  readonly #lateEvents: (() => void)[] = [];
  #blockedUntil: number | undefined;
  #crashed = false;

  /** @param clock The clock that all processes share. */
  constructor(clock: Clock, { name, machine }: { readonly name: string; readonly machine: string }) {
    this.#clock = clock;
    this.name = name;
    this.machine = machine;
  }

  /** Whether the process has crashed. */
  get crashed(): boolean {
    return this.#crashed;
  }

  /** The steady time, in ms. */
  now(): number {
    return this.#clock.now();
  }

  /** The wall-clock time, in ms since the epoch. */
  wall(): number {
    return this.#clock.wall();
  }

  /** Calls back after `ms`: later if the process is blocked, never if it has crashed. */
  after(ms: number, callback: () => void): Timer {
    let cancelled = false;
    const timer = this.#clock.after(ms, () => {
      if (this.#crashed) return;
      if (this.#blockedUntil === undefined) callback();
      else this.#lateTimers.push(() => cancelled || callback());
    });
    return {
      cancel() {
        cancelled = true;
        timer.cancel();
      },
    };
  }

  /** Stops the time of all processes until real work has ended. */
  async outside<T>(work: Promise<T>): Promise<T> {
    await outsideOfTime(this.#clock, work.catch(() => {}));
    await sleep(this, 0);
    return await work;
  }

  /** Handles an I/O event: now, later if the process is blocked, never if it has crashed. */
  handle(event: () => void): void {
    if (this.#crashed) return;
    if (this.#blockedUntil === undefined) event();
    else this.#lateEvents.push(event);
  }

  /** Runs nothing for `ms`. Afterwards, late timers run before waiting I/O, as on the real runtimes. */
  block(ms: number): void {
    if (this.#blockedUntil === undefined) this.#clock.after(ms, () => this.#catchUp());
    this.#blockedUntil = Math.max(this.#blockedUntil ?? 0, this.now() + ms);
  }

  /** Runs one callback at a time, so that its microtasks run before the next one. */
  #catchUp(): void {
    if (this.#crashed) return;
    const left = this.#blockedUntil! - this.now();
    if (left > 0) return void this.#clock.after(left, () => this.#catchUp());
    const next = this.#lateTimers.shift() ?? this.#lateEvents.shift();
    if (next === undefined) return this.#blockedUntil = undefined;
    this.#clock.after(0, () => this.#catchUp());
    next();
  }

  /**
   * Registers what the operating system does when the process ends, such as closing a socket.
   *
   * @returns A function that removes it.
   */
  onCrash(release: () => void): () => void {
    if (this.#crashed) release();
    else this.#resources.add(release);
    return () => void this.#resources.delete(release);
  }

  /** Ends the process, as `kill -9` does. */
  crash(): void {
    this.#crashed = true;
    this.#lateTimers.length = this.#lateEvents.length = 0;
    for (const release of [...this.#resources]) release();
    this.#resources.clear();
  }
}
