/**
 * Per-key mutexes for read-modify-write loops. The loops of one process run one at a time for each key, so that they do
 * not cause conflicts for each other.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import { endedContext } from "../../runtime/base/model/ended_context.ts";
import type { MuonError } from "../../runtime/base/model/errors.ts";
import type { Isolate } from "../../runtime/base/model/resource.ts";
import { MAX_DELAY, rejectAfter, sleep, type Timer } from "../../runtime/base/system/clock.ts";
import type { System } from "../../runtime/base/system/platform.ts";
import { backoff } from "../../runtime/base/util/backoff.ts";
import { isUnavailable } from "../store/kv.ts";

/** The result of an attempt if another writer has changed the entry first. */
export const CONFLICT: unique symbol = Symbol("conflict");

/** How long an attempt may hold the mutex while it waits for the user's code, in ms. */
const MAX_HOLD_TIME = 1_000;
/** `after`: the number of conflicts before the first backoff delay. `longest`: the longest delay, in ms. */
const BACKOFF = { after: 2, first: 2, longest: 32 } as const;

/**
 * The call for which an entry is changed. Only its deadline ends a wait. If a cancellation did, a write that succeeds
 * alone would fail whenever others update the same key.
 */
export type WaitingCall = Pick<Context, "remaining">;

/**
 * One attempt to read, modify and write an entry.
 *
 * @param waiting Call it before waiting for the user's code, so that the mutex can be released. That code may be slow,
 *   or may need the mutex itself.
 */
export type UpdateAttempt<T> = (waiting: () => void) => Promise<T | typeof CONFLICT>;

/**
 * Serializes the attempts to change a key, with one mutex per key. The mutexes only save work: correctness comes from
 * the store's revision conditions.
 */
export class KeyMutexes {
  readonly #system: Pick<System, "clock" | "random">;
  readonly #isShared: () => boolean;
  /**
   * For each key, a promise that resolves when the last queued attempt releases the mutex. It resolves to `true` if the
   * store was unavailable, so that later attempts need not each wait for the mutex to find that out.
   */
  readonly #lastRelease = new Map<string, Promise<boolean>>();

  /** On the edge, the keys that a request of the isolate has locked, each with the time at which its lock expires. */
  readonly #isolateLocks: Map<string, { readonly until: number }> | undefined;

  /**
   * @param isShared Whether other processes can write to the store.
   * @param isolate The isolate, on the edge, where each request opens the store again.
   */
  constructor(system: Pick<System, "clock" | "random">, isShared: () => boolean, isolate?: Isolate) {
    if (isolate !== undefined && !isolate.memory.has(KeyMutexes)) isolate.memory.set(KeyMutexes, new Map());
    this.#isolateLocks = isolate?.memory.get(KeyMutexes) as
      | Map<string, { readonly until: number }>
      | undefined;
    this.#system = system;
    this.#isShared = isShared;
  }

  /**
   * Runs an attempt under the key's mutex, and repeats it until it has no conflict. Rejects when the deadline of
   * `call` has passed.
   */
  run<T>(key: string, attempt: UpdateAttempt<T>, call?: WaitingCall): Promise<T> {
    return this.#repeatAttempt(key, attempt, { call, conflicts: 0 });
  }

  /**
   * Works like {@link KeyMutexes.run}, after a first attempt without a mutex has had a conflict. The attempt holds the
   * mutexes of all keys. They are always acquired in sorted order, which prevents deadlocks.
   */
  retry<T>(
    keys: readonly string[],
    attempt: () => Promise<T | typeof CONFLICT>,
    call?: WaitingCall,
  ): Promise<T> {
    const [firstKey = "", ...otherKeys] = keys.toSorted();
    const repeatOptions = { call, conflicts: 1 };
    const acquiringFrom = (index: number): UpdateAttempt<T> => async (waiting) => {
      // This `await` also prevents a stack overflow when there are thousands of keys.
      await waiting();
      if (index === otherKeys.length) return await attempt();
      return (await this.#repeatAttempt<{ readonly result: T | typeof CONFLICT }>(
        otherKeys[index]!,
        async (waiting) => ({ result: await acquiringFrom(index + 1)(waiting) }),
        repeatOptions,
      )).result;
    };
    return this.#repeatAttempt(firstKey, acquiringFrom(0), repeatOptions);
  }

  /** Whether an attempt holds or waits for the mutex of a key. */
  isLocked(key: string): boolean {
    return this.#lastRelease.has(key);
  }

  async #repeatAttempt<T>(
    key: string,
    attempt: UpdateAttempt<T>,
    { call, conflicts }: { readonly call: WaitingCall | undefined; readonly conflicts: number },
  ): Promise<T> {
    const { clock } = this.#system;
    for (;; conflicts++) {
      const previousRelease = this.#lastRelease.get(key);
      const releaseSignal = Promise.withResolvers<boolean>();
      const ownRelease = (async () => await previousRelease === true || await releaseSignal.promise)();
      this.#lastRelease.set(key, ownRelease);
      void ownRelease.then(() => this.#lastRelease.get(key) === ownRelease && this.#lastRelease.delete(key));
      let isolateLock: object | undefined;
      const release = () => {
        if (isolateLock !== undefined && this.#isolateLocks!.get(key) === isolateLock) {
          this.#isolateLocks!.delete(key);
        }
        releaseSignal.resolve(false);
      };
      let timer: Timer | undefined;
      try {
        if (previousRelease !== undefined) await this.#untilDeadline(previousRelease, call);
        if (conflicts >= BACKOFF.after && this.#isShared()) {
          await this.#pause(conflicts, call);
        }
        if (this.#isolateLocks !== undefined) isolateLock = await this.#lockInIsolate(key, call);
        const result = await attempt(() =>
          conflicts === 0 ? release() : timer = clock.after(MAX_HOLD_TIME, release)
        );
        if (result !== CONFLICT) return result;
      } catch (error) {
        releaseSignal.resolve(isUnavailable(error));
        throw error;
      } finally {
        timer?.cancel();
        release();
      }
    }
  }

  #pause(count: number, call: WaitingCall | undefined): Promise<unknown> {
    const { clock, random } = this.#system;
    return this.#untilDeadline(sleep(clock, random.next() * backoff(BACKOFF, count)), call);
  }

  #untilDeadline(wait: Promise<unknown>, call: WaitingCall | undefined): Promise<unknown> {
    const remaining = call?.remaining() ?? Infinity;
    const late = (): MuonError => endedContext(undefined, "muon.kv");
    return remaining > MAX_DELAY ? wait : rejectAfter(this.#system.clock, remaining, wait, late);
  }

  /**
   * Locks a key against the other requests of the isolate. It polls instead of awaiting a promise, because workerd
   * drops the promises of a request that has ended.
   */
  async #lockInIsolate(key: string, call: WaitingCall | undefined): Promise<object> {
    const { clock } = this.#system;
    for (let pollCount = 1; (this.#isolateLocks!.get(key)?.until ?? 0) > clock.now(); pollCount++) {
      await this.#pause(pollCount, call);
    }
    const isolateLock = { until: clock.now() + MAX_HOLD_TIME };
    this.#isolateLocks!.set(key, isolateLock);
    return isolateLock;
  }
}
