/**
 * Runs the phases of a start or a stop, measures how long they take, and limits their time.
 *
 * @module
 */

import { untilAborted } from "../util/async.ts";
import type { Clock } from "./clock.ts";
import type { Logger } from "../log/log.ts";
import { PackageLoads } from "./package_loads.ts";

/** Time after which a phase logs what it is still waiting for, in ms. */
const SILENCE = 3_000;

/** Something that usually takes longer than other phases. */
interface SlowWait {
  /** What the phase waits for. */
  readonly what: string;
  /** When the wait is logged, in ms. */
  readonly after: number;
}

/** A timeout. Disposing it cancels the timer. */
export interface Deadline extends Disposable {
  /** Aborted when the time is over. */
  readonly signal: AbortSignal;
}

/**
 * Returns a signal that is aborted after a time, unless it is disposed before.
 *
 * @param clock Measures the time.
 * @param ms The time, in ms.
 */
export function deadlineIn(clock: Clock, ms: number): Deadline {
  const controller = new AbortController();
  const timer = clock.after(ms, () => controller.abort(), { background: false });
  return { signal: controller.signal, [Symbol.dispose]: () => timer.cancel() };
}

/** As {@link deadlineIn}, for work that may load an optional package. The time counts from the end of that load. */
export function deadlineAfterLoads(clock: Clock, ms: number): Deadline {
  const controller = new AbortController();
  const loads = new PackageLoads(clock);
  let timer = clock.after(ms, function check(): void {
    const left = loads.lastActive + ms - clock.now();
    if (left > 0) timer = clock.after(left, check, { background: false });
    else controller.abort();
  }, { background: false });
  return {
    signal: controller.signal,
    [Symbol.dispose](): void {
      timer.cancel();
      loads[Symbol.dispose]();
    },
  };
}

/**
 * Waits for work until a signal is aborted.
 *
 * @param late Receives a result that arrives after the signal was aborted, so that it can be closed.
 * @throws The error of the work, or the signal's reason if it is aborted.
 */
export async function until<T>(
  signal: AbortSignal,
  work: Promise<T>,
  late?: (value: T) => unknown,
): Promise<T> {
  const aborted = Promise.withResolvers<never>();
  const abort = () => aborted.reject(signal.reason);
  if (signal.aborted) abort();
  signal.addEventListener("abort", abort, { once: true });
  try {
    return await Promise.race([work, aborted.promise]);
  } catch (error) {
    if (signal.aborted) work.then(late).catch(() => {});
    throw error;
  } finally {
    signal.removeEventListener("abort", abort);
  }
}

/** Runs the phases of a start or a stop, and logs how long each took. */
export class Phases {
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #began: number;

  constructor(options: { readonly clock: Clock; readonly log: Logger }) {
    this.#clock = options.clock;
    this.#log = options.log;
    this.#began = options.clock.now();
  }

  /**
   * Runs one phase.
   *
   * @param waitsFor What the phase waits for. It is logged if that takes long. @default {nothing is logged}
   */
  async do<T>(name: string, work: () => T | Promise<T>, waitsFor?: string | SlowWait): Promise<T> {
    const began = this.#clock.now();
    const wait = typeof waitsFor === "string" ? { what: waitsFor, after: SILENCE } : waitsFor;
    const timer = wait &&
      this.#clock.after(
        wait.after,
        () => this.#log.warn(`still waiting for ${wait.what}`, { ms: wait.after }),
      );
    try {
      return await work();
    } finally {
      timer?.cancel();
      this.#log.debug(name, { ms: since(this.#clock, began) });
    }
  }

  /** Logs that all phases are done, and how long they took. */
  done(what: string, fields: Readonly<Record<string, unknown>> = {}): void {
    this.#log.info(what, { ...fields, ms: since(this.#clock, this.#began) });
  }
}

function since(clock: Clock, began: number): number {
  return Math.round((clock.now() - began) * 10) / 10;
}

/**
 * Closes parts, the last one first. Continues if one of them throws.
 *
 * @returns The errors.
 */
export async function closeAll(parts: readonly AsyncDisposable[]): Promise<unknown[]> {
  const errors: unknown[] = [];
  for (const part of parts.toReversed()) {
    try {
      await part[Symbol.asyncDispose]();
    } catch (error) {
      errors.push(error);
    }
  }
  return errors;
}

/** Drains parts at the same time. If one fails, the others still finish. */
export async function drainAll(
  parts: readonly { drain(signal: AbortSignal): Promise<void> }[],
  signal: AbortSignal,
): Promise<void> {
  const results = await Promise.allSettled(parts.map(async (part) => await part.drain(signal)));
  for (const result of results) if (result.status === "rejected") throw result.reason;
}

/** The promises of `waitUntil` that are not settled, for which a stop waits. */
export class BackgroundWork {
  readonly #running = new Set<Promise<unknown>>();
  readonly #log: Logger;

  constructor(log: Logger) {
    this.#log = log;
  }

  /** Adds work, which must not reject. */
  add(work: Promise<unknown>): void {
    this.#running.add(work);
    void work.then(() => this.#running.delete(work));
  }

  /** Resolves when all work has ended, or with a warning at the signal. */
  async ended(signal: AbortSignal): Promise<void> {
    while (this.#running.size > 0 && !signal.aborted) {
      await untilAborted(Promise.all(this.#running), signal).catch(() => {
        this.#log.warn(
          "the stop does not wait longer for waitUntil, or for a detached context, whose work may have ended",
          { unfinished: this.#running.size },
        );
      });
    }
  }
}
