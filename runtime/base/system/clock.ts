/**
 * The clock. It is passed in, so that tests can replace it.
 *
 * @module
 */

import { checkOptionNames } from "../util/unknown_options.ts";

/** The longest delay that a timer takes, in ms: almost 25 days. */
export const MAX_DELAY: number = 2 ** 31 - 1;

/** A timer that can be cancelled. */
export interface Timer {
  /** Cancels the timer; does nothing once it has fired. */
  cancel(): void;
}

/** Options of {@link Clock.after}. */
export interface TimerOptions {
  /** Whether the process may end while only this timer is left. @default {true} */
  readonly background?: boolean;
  /**
   * Whether the timer repeats a poll or a renewal, which finds nothing new while nothing else happens. A virtual clock
   * may then put it off until another timer is due, by at most {@link Clock.slack}.
   *
   * @default {false}
   */
  readonly routine?: boolean;
  /** @internal Whether the timer must outlast its mesh, so that a test's sanitizer must not report it. @default {false} */
  readonly outlastsMesh?: boolean;
}

/**
 * A source of time. The adapters provide the machine's clock. {@link VirtualClock} is a clock that a test controls.
 *
 * @example
 * ```ts
 * const timer = clock.after(5_000, () => console.log("five seconds later"));
 * timer.cancel();
 * ```
 */
export interface Clock {
  /** Whether it moves only when a test advances it. @default {false} */
  readonly virtual?: boolean;
  /**
   * Milliseconds since the Unix epoch on a steady clock, which never goes back or jumps. Use it for deadlines and
   * latencies.
   */
  now(): number;
  /** Milliseconds since the Unix epoch on the system's clock. Comparable between processes, but it may jump. */
  wall(): number;
  /**
   * Calls back once, after at least `ms` milliseconds.
   *
   * @param ms Delay in milliseconds, from 0 to 2^31 - 1.
   * @param callback What to call; it must not throw.
   */
  after(ms: number, callback: () => void, options?: TimerOptions): Timer;
  /**
   * For a virtual clock: returns how late a routine timer that is set now may fire, in whole ms. Add that to the life of
   * whatever the timer renews.
   *
   * @default {0}
   */
  slack?(): number;
  /**
   * For a virtual clock: calls back when the wall clock has reached a time, also by a jump.
   *
   * @default {the caller reads the wall clock from time to time}
   */
  at?(time: number, callback: () => void): Timer;
  /**
   * For a virtual clock: resolves after all microtasks. The clock stands still until the work that follows has ended, too.
   *
   * @default {`endOfTurn` of the platform}
   */
  nextTurn?(): Promise<void>;
  /** For a virtual clock: stands still until real work has ended. Use {@link outsideOfTime}. @default {it goes on} */
  outside?<T>(work: Promise<T>): Promise<T>;
  /**
   * For a virtual clock: takes note of the user's code that runs in the background, such as a subscriber or a step. That
   * code may wait for real I/O, or for this clock.
   */
  track?(work: Promise<unknown>): void;
  /**
   * @internal The owners of timers and connections that outlast their work, because the next call could use them. A mesh
   * that closes calls each function, which frees its part if that is idle. Canceling all timers would also end the
   * deadlines of running work, and timers that several meshes share. @default {nothing is freed}
   */
  readonly leftovers?: Set<() => void> | undefined;
  /**
   * @internal Whether the process minimizes its statements, for a database that bills each one and allows few
   * connections. Set it before anything connects. @default {false}
   */
  savesStatements?: boolean;
}

/** Waits for work that takes real time, such as an `import()`. A virtual clock lets no timeout pass meanwhile. */
export function outsideOfTime<T>(clock: Clock, work: Promise<T>): Promise<T> {
  return clock.outside?.(work) ?? work;
}

/**
 * Waits for a given time.
 *
 * @param clock The clock to use.
 * @param ms Duration in milliseconds.
 * @param options `signal` ends the wait early; the others are those of {@link Clock.after}. @default {background: false}
 * @throws The signal's reason, if the signal is aborted.
 *
 * @example
 * ```ts
 * await sleep(clock, 100, { signal });
 * ```
 */
export function sleep(
  clock: Clock,
  ms: number,
  options: Omit<TimerOptions, "outlastsMesh"> & { readonly signal?: AbortSignal | undefined } = {},
): Promise<void> {
  checkOptionNames(options, { names: ["background", "routine", "signal"], of: "sleep", takesMore: true });
  const { signal, background = false, routine } = options;
  return untilTimer(
    (done) => clock.after(ms, done, routine ? { background, routine } : { background }),
    signal,
  );
}

/**
 * Waits for the next poll, or until something is due. A virtual clock may put off the poll, but not what is due.
 *
 * @param times `poll` and `due` in ms from now.
 * @throws The signal's reason, if the signal is aborted.
 */
export function sleepUntilPoll(
  clock: Clock,
  { poll, due }: { readonly poll: number; readonly due: number },
  { signal, background = false }: { readonly signal: AbortSignal; readonly background?: boolean },
): Promise<void> {
  return untilTimer((done) => {
    const end = (): void => {
      cancel();
      done();
    };
    const cancel = (): void => timers.forEach((timer) => timer.cancel());
    const timers = [clock.after(Math.min(poll, due), end, { background, routine: poll < due })];
    if (poll < due && due <= (clock.slack?.() ?? 0)) {
      timers.push(clock.after(Math.min(due, MAX_DELAY), end));
    }
    return { cancel };
  }, signal);
}

/** Waits for some work, but at most `ms`. Leaves no timer behind. */
export async function waitAtMost(
  clock: Clock,
  ms: number,
  work: Promise<unknown> | undefined,
  options?: TimerOptions,
): Promise<void> {
  const late = Promise.withResolvers<void>();
  const timer = clock.after(ms, late.resolve, options);
  await Promise.race([work, late.promise]).finally(() => timer.cancel());
}

/** Returns the outcome of some work, or rejects with `late()` after `ms`. Leaves no timer behind. */
export function rejectAfter<T>(clock: Clock, ms: number, work: Promise<T>, late: () => Error): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = clock.after(ms, () => reject(late()));
    work.then(resolve, reject).finally(() => timer.cancel());
  });
}

/**
 * Returns a signal that is aborted after `ms`, unless it is disposed before. Its timer keeps no process alive.
 *
 * @param message The text of the reason. @default {the reason is an `AbortError`}
 */
export function abortAfter(
  clock: Clock,
  ms: number,
  message?: string,
): Disposable & { readonly signal: AbortSignal } {
  const controller = new AbortController();
  const timer = clock.after(ms, () => controller.abort(message && new Error(message)));
  return { signal: controller.signal, [Symbol.dispose]: () => timer.cancel() };
}

function untilTimer(setTimer: (done: () => void) => Timer, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) return reject(signal.reason);
    const abort = () => {
      timer.cancel();
      reject(signal!.reason);
    };
    const timer = setTimer(() => {
      signal?.removeEventListener("abort", abort);
      resolve();
    });
    signal?.addEventListener("abort", abort, { once: true });
  });
}

/** The longest part of a pause of the process that can count as quiet, in ms. */
const QUIET_STEP = 25;

/**
 * The time without requests that a stopping server waits for. Meanwhile, time in which its process does not run does not count:
 * after a pause, the event loop runs its timers before it reads the requests that have arrived meanwhile.
 */
export class QuietPeriod {
  readonly #clock: Clock;
  #end = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether the period has ended. */
  get isOver(): boolean {
    return this.#end <= this.#clock.now();
  }

  /** Lets the period last at least until this time, in ms on the steady clock. */
  extendTo(time: number): void {
    this.#end = Math.max(this.#end, time);
  }

  /** Waits for a short part of the period, or until the signal. */
  async step(signal: AbortSignal): Promise<void> {
    const start = this.#clock.now();
    const ms = Math.max(0, Math.min(QUIET_STEP, this.#end - start));
    await sleep(this.#clock, ms, { signal }).catch(() => {});
    this.#end += Math.max(0, this.#clock.now() - start - ms);
  }
}
