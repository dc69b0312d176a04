/**
 * Per-key mutexes for read-modify-write loops. The loops of one process run one at a time for each key, so that they do
 * not cause conflicts for each other.
 *
 * @module
 */

import type { Isolate } from "../../runtime/base/model/resource.ts";
import { sleep, type Timer } from "../../runtime/base/system/clock.ts";
import type { System } from "../../runtime/base/system/platform.ts";
import { untilAborted } from "../../runtime/base/util/async.ts";
import { backoff } from "../../runtime/base/util/backoff.ts";
import { isUnavailable } from "../store/kv.ts";

/** The result of an attempt if another writer has changed the entry first. */
export const CONFLICT: unique symbol = Symbol("conflict");

/** How long an attempt may hold the mutex while it waits for the user's code, in ms. */
const MAX_HOLD_TIME = 1_000;
/** `after`: the number of conflicts before the first backoff delay. `longest`: the longest delay, in ms. */
const BACKOFF = { after: 2, first: 2, longest: 32 } as const;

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
   * Runs an attempt under the key's mutex, and repeats it until it has no conflict. If the signal is aborted, rejects
   * with its reason.
   */
  run<T>(key: string, attempt: UpdateAttempt<T>, signal?: AbortSignal): Promise<T> {
    return this.#repeatAttempt(key, attempt, { signal, conflicts: 0 });
  }

  /**
   * Works like {@link KeyMutexes.run}, after a first attempt without a mutex has had a conflict. The attempt holds the
   * mutexes of all keys. They are always acquired in sorted order, which prevents deadlocks.
   */
  retry<T>(
    keys: readonly string[],
    attempt: () => Promise<T | typeof CONFLICT>,
    signal?: AbortSignal,
  ): Promise<T> {
    const [firstKey = "", ...otherKeys] = keys.toSorted();
    const repeatOptions = { signal, conflicts: 1 };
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
    { signal, conflicts }: { readonly signal: AbortSignal | undefined; readonly conflicts: number },
  ): Promise<T> {
    const { clock, random } = this.#system;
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
        if (previousRelease !== undefined) await untilAborted(previousRelease, signal);
        if (conflicts >= BACKOFF.after && this.#isShared()) {
          await sleep(clock, random.next() * backoff(BACKOFF, conflicts), { signal });
        }
        if (this.#isolateLocks !== undefined) isolateLock = await this.#lockInIsolate(key, signal);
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

  /**
   * Locks a key against the other requests of the isolate. It polls instead of awaiting a promise, because workerd
   * drops the promises of a request that has ended.
   */
  async #lockInIsolate(key: string, signal: AbortSignal | undefined): Promise<object> {
    const { clock, random } = this.#system;
    for (let pollCount = 1; (this.#isolateLocks!.get(key)?.until ?? 0) > clock.now(); pollCount++) {
      await sleep(clock, random.next() * backoff(BACKOFF, pollCount), { signal });
    }
    const isolateLock = { until: clock.now() + MAX_HOLD_TIME };
    this.#isolateLocks!.set(key, isolateLock);
    return isolateLock;
  }
}
