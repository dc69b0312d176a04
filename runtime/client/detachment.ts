/**
 * The lifetime of a detached context: its own deadline, and the work that a stop waits for.
 *
 * @module
 */

import type { Context } from "../model/context.ts";
import { MuonError, valueText } from "../model/errors.ts";
import { LEFTOVERS, leftoversOf, MAX_DELAY, type Timer, type TimerOptions } from "../system/clock.ts";
import type { System } from "../system/platform.ts";
import { isPromise } from "../util/async.ts";
import { SignalCalls } from "./signal_calls.ts";

/** How long a detached context lasts by default, in ms. */
export const DETACH_TIMEOUT = 5_000;

/** The results of {@link counted}. */
const countedResources = new WeakSet<object>();

/** Options of {@link Detachment}. */
export interface DetachmentOptions {
  /** Time until the deadline, in ms. */
  readonly timeout: number | undefined;
  /** Keeps the service running. */
  readonly waitUntil: (work: Promise<void>) => void;
  /** Whether its mesh has closed. @default {never} */
  readonly isOrphaned?: () => boolean;
}

/** Counts the calls of a detached context, and its other work. Unused, it counts as busy: its work is still to come. */
export class Detachment extends SignalCalls {
  /** Its deadline, in ms on the steady clock. */
  readonly deadline: number;
  /** Aborted at the deadline. */
  readonly signal: AbortSignal;
  readonly #platform: System["platform"];
  readonly #waitUntil: (work: Promise<void>) => void;
  readonly #running = new Set<unknown>();
  readonly #timer: Timer;
  #idle: (() => void) | undefined;
  #hasUnseenWork = false;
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
    const expiry = new AbortController();
    super(expiry.signal);
    this.signal = expiry.signal;
    this.deadline = clock.now() + timeout;
    this.#platform = platform;
    this.#waitUntil = waitUntil;
    this.#hold();
    const expire = (): void => {
      leftovers?.delete(free);
      const detail = `The detached context has lasted its ${timeout} ms`;
      expiry.abort(new MuonError("deadline_exceeded", detail, { id: "muon.server" }));
      this.#release();
    };
    const free = (): void => {
      if (!isOrphaned?.()) return;
      this.#timer.cancel();
      // The program's own work may still wait for the signal.
      clock.after(Math.max(0, this.deadline - clock.now()), expire, { [LEFTOVERS]: true } as TimerOptions);
    };
    const leftovers = leftoversOf(clock)?.add(free);
    const timer = clock.after(timeout, expire);
    this.#timer = { cancel: () => (leftovers?.delete(free), timer.cancel()) };
  }

  override add(call: EventListenerObject): void {
    super.add(call);
    this.#running.add(call);
    this.#hold();
  }

  override delete(call: EventListenerObject): void {
    super.delete(call);
    this.#ended(call);
  }

  /** Counts some work until it has ended. */
  during<T>(work: T): T {
    if (!isPromise(work) || this.signal.aborted) return work;
    this.#running.add(work);
    this.#hold();
    work.then(() => this.#ended(work), () => this.#ended(work));
    return work;
  }

  /** Notes what `bind` of a resource has returned. Unless it is {@link counted}, it may be at work until the deadline. */
  handOut(bound: unknown): void {
    const mayWork = Object(bound) === bound && !countedResources.has(bound as object);
    if (!mayWork || this.#isFinished || this.signal.aborted) return;
    this.#hasUnseenWork = true;
    this.#hold();
  }

  /** Says that no more work is to come. Unless some still runs, nothing waits for the deadline any more. */
  finish(): void {
    this.#isFinished = true;
    this.#hasUnseenWork = false;
    if (this.#running.size > 0) return;
    this.#timer.cancel();
    this.#release();
  }

  #hold(): void {
    if (this.#idle === undefined) this.#waitUntil(new Promise((resolve) => this.#idle = resolve));
  }

  #ended(work: unknown): void {
    if (!this.#running.delete(work) || this.#running.size > 0) return;
    // The code that has awaited it may start more.
    this.#platform.endOfTurn(() => this.#running.size === 0 && !this.#hasUnseenWork && this.#release());
  }

  #release(): void {
    this.#idle?.();
    this.#idle = undefined;
  }
}

/**
 * Makes a stop wait for the methods of a resource that is bound to a detached context. Use it only in the `bind` of muon's
 * own resources: it calls `then` of whatever a method returns, which would start a user's lazy query.
 */
export function counted<T extends object>(bound: T, context: Context): T {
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
