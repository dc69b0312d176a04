/**
 * Loops that read, compare and write. Those of one process take turns, so that they do not make each other fail.
 *
 * @module
 */

import type { Isolate } from "../../runtime/model/resource.ts";
import { sleep, type Timer } from "../../runtime/system/clock.ts";
import type { System } from "../../runtime/system/platform.ts";
import { untilAborted } from "../../runtime/util/async.ts";
import { isUnavailable } from "../store/kv.ts";

/** What an attempt returns if somebody else has written first. */
export const CONFLICT: unique symbol = Symbol("conflict");

/** How long an attempt that waits for the user's code may keep the others waiting, in ms. */
const HOLD = 1_000;
/** Number of conflicts before the first pause, and the longest pause in ms. */
const BACKOFF = { after: 2, longest: 32 } as const;

/**
 * One read and write.
 *
 * @param waiting Call it before waiting for the user's code, which may be slow, or need a turn itself.
 */
export type Attempt<T> = (waiting: () => void) => Promise<T | typeof CONFLICT>;

/** Orders the attempts to change a key. The store's conditions keep them correct; turns only save work. */
export class Turns {
  readonly #system: Pick<System, "clock" | "random">;
  readonly #isShared: () => boolean;
  /** The end of the last turn, by key. `true`: the store has failed, so nobody should wait for a turn to learn it. */
  readonly #last = new Map<string, Promise<boolean>>();

  /** On the edge, until when a request of the isolate has its turn, by key. */
  readonly #taken: Map<string, { readonly until: number }> | undefined;

  /**
   * @param isShared Whether other processes can write to the store.
   * @param isolate On the edge, where each request opens the store anew.
   */
  constructor(system: Pick<System, "clock" | "random">, isShared: () => boolean, isolate?: Isolate) {
    if (isolate !== undefined && !isolate.memory.has(Turns)) isolate.memory.set(Turns, new Map());
    this.#taken = isolate?.memory.get(Turns) as Map<string, { readonly until: number }> | undefined;
    this.#system = system;
    this.#isShared = isShared;
  }

  /** Repeats an attempt until it has no conflict. Rejects with the signal's reason. */
  run<T>(key: string, attempt: Attempt<T>, signal?: AbortSignal): Promise<T> {
    return this.#repeat(key, attempt, { signal, conflicts: 0 });
  }

  /**
   * As {@link Turns.run}, after a first attempt without a turn has had a conflict. The attempt has the turns of all keys. Everybody
   * takes these in the same order, so nobody waits in a circle.
   */
  retry<T>(
    keys: readonly string[],
    attempt: () => Promise<T | typeof CONFLICT>,
    signal?: AbortSignal,
  ): Promise<T> {
    const [first = "", ...others] = keys.toSorted();
    const how = { signal, conflicts: 1 };
    const holding = (at: number): Attempt<T> => async (waiting) => {
      // The `await` also keeps thousands of keys from filling the stack.
      await waiting();
      if (at === others.length) return await attempt();
      return (await this.#repeat<{ readonly result: T | typeof CONFLICT }>(
        others[at]!,
        async (waiting) => ({ result: await holding(at + 1)(waiting) }),
        how,
      )).result;
    };
    return this.#repeat(first, holding(0), how);
  }

  /** Whether an attempt has or awaits a turn for a key. */
  isTaken(key: string): boolean {
    return this.#last.has(key);
  }

  async #repeat<T>(
    key: string,
    attempt: Attempt<T>,
    { signal, conflicts }: { readonly signal: AbortSignal | undefined; readonly conflicts: number },
  ): Promise<T> {
    const { clock, random } = this.#system;
    for (;; conflicts++) {
      const before = this.#last.get(key);
      const turn = Promise.withResolvers<boolean>();
      const last = (async () => await before === true || await turn.promise)();
      this.#last.set(key, last);
      void last.then(() => this.#last.get(key) === last && this.#last.delete(key));
      let mine: object | undefined;
      const pass = () => {
        if (mine !== undefined && this.#taken!.get(key) === mine) this.#taken!.delete(key);
        turn.resolve(false);
      };
      let timer: Timer | undefined;
      try {
        if (before !== undefined) await untilAborted(before, signal);
        if (conflicts >= BACKOFF.after && this.#isShared()) {
          await sleep(clock, random.next() * Math.min(2 ** conflicts, BACKOFF.longest), { signal });
        }
        if (this.#taken !== undefined) mine = await this.#take(key, signal);
        const result = await attempt(() => conflicts === 0 ? pass() : timer = clock.after(HOLD, pass));
        if (result !== CONFLICT) return result;
      } catch (error) {
        turn.resolve(isUnavailable(error));
        throw error;
      } finally {
        timer?.cancel();
        pass();
      }
    }
  }

  /** Waits for the other requests of the isolate. It polls, as workerd drops the promises of a request that has ended. */
  async #take(key: string, signal: AbortSignal | undefined): Promise<object> {
    const { clock, random } = this.#system;
    for (let polls = 1; (this.#taken!.get(key)?.until ?? 0) > clock.now(); polls++) {
      await sleep(clock, random.next() * Math.min(2 ** polls, BACKOFF.longest), { signal });
    }
    const mine = { until: clock.now() + HOLD };
    this.#taken!.set(key, mine);
    return mine;
  }
}
