/**
 * Parts for tests that let time pass in exact steps, and look at the state after each step.
 *
 * @module
 */

import { setImmediate } from "node:timers/promises";
import { type LogFields, type Logger, SILENT } from "../../runtime/base/log/log.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import type { Timer } from "../../runtime/base/system/clock.ts";

/** A virtual clock that lets all work without I/O finish before and after each timer. */
export class SteppedClock extends VirtualClock {
  readonly #foreground = new Set<Timer>();
  #blocked = 0;

  /** @param start The wall time at which it begins, in ms since 1970. */
  constructor(start?: number) {
    super({ start, settle: () => setImmediate() });
  }

  /** Whether a timer is set that would keep a real process alive. */
  get keepsAlive(): boolean {
    return this.#foreground.size > 0;
  }

  /** Lets time pass without timers, as in a process that computes or is frozen. */
  block(ms: number): void {
    this.#blocked += ms;
  }

  override now(): number {
    return super.now() + this.#blocked;
  }

  override wall(): number {
    return super.wall() + this.#blocked;
  }

  override after(ms: number, callback: () => void, options?: { readonly background?: boolean }): Timer {
    if (ms >= 2 ** 31) throw new RangeError(`A real clock has no timer of ${ms} ms`);
    const timer = super.after(ms, () => {
      this.#foreground.delete(timer);
      callback();
    });
    if (options?.background === false) this.#foreground.add(timer);
    return {
      cancel: () => {
        this.#foreground.delete(timer);
        timer.cancel();
      },
    };
  }
}

/** A virtual clock whose process can be paused. Timers that become due during the pause fire at its end. */
export class PausingClock extends VirtualClock {
  #resumes = -Infinity;

  /** Begins a pause. It holds back the timers that are set from now on. */
  pause(ms: number): void {
    this.#resumes = this.now() + ms;
  }

  override after(ms: number, callback: () => void): Timer {
    return super.after(Math.max(ms, this.#resumes - this.now()), callback);
  }
}

/** What has become of a promise so far. */
export interface Tracked<T> {
  /** Whether it has settled, and how. */
  state: "pending" | "resolved" | "rejected";
  /** Its result, once it has resolved. */
  value?: T;
  /** Its error, once it has rejected. */
  error?: unknown;
}

/** Follows a promise, so that a test can check it without waiting for it. */
export function track<T>(promise: PromiseLike<T>): Tracked<T> {
  const tracked: Tracked<T> = { state: "pending" };
  promise.then(
    (value) => Object.assign(tracked, { state: "resolved", value }),
    (error) => Object.assign(tracked, { state: "rejected", error }),
  );
  return tracked;
}

/** Returns a logger, and the lines that it gets from the level `info` up, each with its `level` and `message`. */
export function recordedLog(): { readonly log: Logger; readonly lines: LogFields[] } {
  const lines: LogFields[] = [];
  const record = (level: string) => (message: string, fields?: LogFields) =>
    void lines.push({ level, message, ...fields });
  const log: Logger = {
    ...SILENT,
    info: record("info"),
    warn: record("warn"),
    error: record("error"),
  };
  return { log, lines };
}
