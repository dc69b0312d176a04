/**
 * The lifetime of a detached context: its own deadline, and the work that the service's shutdown waits for.
 *
 * @module
 */

import type { Context } from "../base/model/context.ts";
import { MuonError, valueText } from "../base/model/errors.ts";
import { MAX_DELAY, type Timer } from "../base/system/clock.ts";
import type { System } from "../base/system/platform.ts";
import { isPromise } from "../base/util/async.ts";
import { SignalCalls } from "./internal/signal_calls.ts";

/** How long a detached context lasts by default, in ms. */
export const DETACH_TIMEOUT = 5_000;

/** The proxies that {@link withTrackedCalls} has returned. */
const countedResources = new WeakSet<object>();

/** Options of {@link Detachment}. */
export interface DetachmentOptions {
  /** Time until the deadline, in ms. */
  readonly timeout: number | undefined;
  /** Makes the service's shutdown wait until `work` has settled. */
  readonly waitUntil: (work: Promise<void>) => void;
  /** Returns whether the mesh of the context has closed. @default {never} */
  readonly isOrphaned?: () => boolean;
}

/**
 * Tracks the running calls and other work of a detached context, so that shutdown waits for them. A context that has
 * not been used yet counts as busy, because its work is still to come.
 */
export class Detachment extends SignalCalls {
  /** The deadline of the context, in ms on the monotonic clock. */
  readonly deadline: number;
  /** Aborted at the deadline. */
  readonly signal: AbortSignal;
  readonly #platform: System["platform"];
  readonly #waitUntil: (work: Promise<void>) => void;
  readonly #running = new Set<unknown>();
  readonly #timer: Timer;
  #resolveIdle: (() => void) | undefined;
  #hasUntrackedWork = false;
  #isFinished = false;

  /** @throws {RangeError} If the timeout is not valid. */
  constructor(
    { timeout = DETACH_TIMEOUT, waitUntil, isOrphaned }: DetachmentOptions,
    { clock, platform }: System,
  ) {
    if (typeof timeout !== "number" || !(timeout > 0 && timeout <= MAX_DELAY)) {
      throw new RangeError(
        `timeout of detach must be a number of ms above 0, up to ${MAX_DELAY}: current value is ${
          valueText(timeout)
        }`,
      );
    }
    const expiryController = new AbortController();
    super(expiryController.signal);
    this.signal = expiryController.signal;
    this.deadline = clock.now() + timeout;
    this.#platform = platform;
    this.#waitUntil = waitUntil;
    this.#blockShutdown();
    const expire = (): void => {
      leftovers?.delete(replaceTimerIfOrphaned);
      const detail = `The detached context has lasted its ${timeout} ms`;
      expiryController.abort(new MuonError("deadline_exceeded", detail, { id: "muon.server" }));
      this.#unblockShutdown();
    };
    const replaceTimerIfOrphaned = (): void => {
      if (!isOrphaned?.()) return;
      this.#timer.cancel();
      // Still abort the signal at the deadline, with a timer that outlasts the mesh, because the program's own work may
      // wait for that signal.
      clock.after(Math.max(0, this.deadline - clock.now()), expire, { outlastsMesh: true });
    };
    const leftovers = clock.leftovers?.add(replaceTimerIfOrphaned);
    const timer = clock.after(timeout, expire);
    this.#timer = { cancel: () => (leftovers?.delete(replaceTimerIfOrphaned), timer.cancel()) };
  }

  override add(call: EventListenerObject): void {
    super.add(call);
    this.#running.add(call);
    this.#blockShutdown();
  }

  override delete(call: EventListenerObject): void {
    super.delete(call);
    this.#onWorkEnded(call);
  }

  /** If `work` is a promise, makes shutdown wait until it has settled. Returns `work`. */
  during<T>(work: T): T {
    if (!isPromise(work) || this.signal.aborted) return work;
    this.#running.add(work);
    this.#blockShutdown();
    work.then(() => this.#onWorkEnded(work), () => this.#onWorkEnded(work));
    return work;
  }

  /**
   * Records the object that a resource's `bind` has returned. Its work is visible only if it comes from
   * {@link withTrackedCalls}. For any other object, shutdown waits until the deadline.
   */
  handOut(bound: unknown): void {
    const isUntracked = Object(bound) === bound && !countedResources.has(bound as object);
    if (!isUntracked || this.#isFinished || this.signal.aborted) return;
    this.#hasUntrackedWork = true;
    this.#blockShutdown();
  }

  /**
   * Declares that no more work will start. If no work is running, cancels the deadline timer and lets shutdown
   * continue.
   */
  finish(): void {
    this.#isFinished = true;
    this.#hasUntrackedWork = false;
    if (this.#running.size > 0) return;
    this.#timer.cancel();
    this.#unblockShutdown();
  }

  #blockShutdown(): void {
    if (this.#resolveIdle === undefined) {
      this.#waitUntil(new Promise((resolve) => this.#resolveIdle = resolve));
    }
  }

  #onWorkEnded(work: unknown): void {
    if (!this.#running.delete(work) || this.#running.size > 0) return;
    // Wait until the end of this tick of the event loop, because the code that awaited the work may start more work.
    this.#platform.endOfTurn(() =>
      this.#running.size === 0 && !this.#hasUntrackedWork && this.#unblockShutdown()
    );
  }

  #unblockShutdown(): void {
    this.#resolveIdle?.();
    this.#resolveIdle = undefined;
  }
}

/**
 * Wraps a resource that is bound to a detached context, so that shutdown waits for calls of its methods. Use it only in
 * the `bind` of muon's own resources: it calls `then` on whatever a method returns, which would start a user's lazy
 * query.
 */
export function withTrackedCalls<T extends object>(bound: T, context: Context): T {
  const { calls } = context as Context & { readonly calls?: SignalCalls };
  if (!(calls instanceof Detachment)) return bound;
  const proxy = new Proxy(bound, {
    get(target, key) {
      const member = Reflect.get(target, key);
      if (typeof member !== "function" || key === "constructor") return member;
      return (...parameters: unknown[]) => calls.during(member.apply(target, parameters));
    },
  });
  countedResources.add(proxy);
  return proxy;
}
