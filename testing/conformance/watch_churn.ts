/**
 * The part of the suite `kv` in which watches start and stop while other clients write. It checks only the final values
 * of each watch, because a store may skip, repeat and delay changes.
 *
 * @module
 */

import type { Kv } from "../../os/store/kv.ts";
import { below, seeded } from "../../runtime/base/system/random.ts";
import { text, utf8 } from "../../runtime/base/util/bytes.ts";
import { until } from "./real_time.ts";
import type { KvHarness } from "./store_user.ts";

const KEYS: readonly string[] = ["w/ann", "w/anna", "w/bob", "w/carl"];
const ROUND_COUNT = 10;
/** The number of watches that the writers keep replacing: two for each writer. */
const REPLACED_WATCH_COUNT = 4;

/** Runs a watch, and tracks the values that it has reported. */
class WatchedValues implements Disposable {
  readonly #values = new Map<string, string>();
  readonly #stop = new AbortController();
  readonly #prefix: string;
  readonly #isExactMatch: boolean;
  #hasReported = false;
  #failure: Error | undefined;

  constructor(store: Kv, prefix: string, isExactMatch: boolean) {
    this.#prefix = prefix;
    this.#isExactMatch = isExactMatch;
    const recordFailure = (cause: unknown): void => {
      this.#failure = new Error(`The watch of ${prefix} has ended`, { cause });
    };
    this.#followChanges(store).then(recordFailure, recordFailure);
  }

  /** Whether this watch has reported the stored values for all its keys. Throws if the watch has ended. */
  agreesWith(storedValuesByKey: ReadonlyMap<string, string>): boolean {
    if (this.#failure !== undefined) throw this.#failure;
    const watchedKeys = KEYS.filter((key) =>
      this.#isExactMatch ? key === this.#prefix : key.startsWith(this.#prefix)
    );
    return this.#hasReported &&
      watchedKeys.every((key) => this.#values.get(key) === storedValuesByKey.get(key));
  }

  toString(): string {
    return `the watch of ${this.#prefix} has ${JSON.stringify([...this.#values])}`;
  }

  [Symbol.dispose](): void {
    this.#stop.abort();
  }

  async #followChanges(store: Kv): Promise<void> {
    for await (
      const change of store.watch(this.#prefix, { exact: this.#isExactMatch, signal: this.#stop.signal })
    ) {
      this.#hasReported = true;
      if (change.type === "sync") this.#values.clear();
      if (change.type === "delete") this.#values.delete(change.key);
      const entries = change.type === "sync" ? change.entries : change.type === "set" ? [change.entry] : [];
      for (const { key, value } of entries) this.#values.set(key, text(value));
    }
  }
}

/**
 * Pauses for the duration of some reads, so that the watches can make progress. Reads are used instead of a timer,
 * because the store's clock may be virtual.
 */
async function pauseForReads(store: Kv, readCount: number): Promise<void> {
  for (let read = 0; read < readCount; read++) await store.get(KEYS[0]!);
}

/**
 * Keeps replacing watches between the writes of two processes, and checks that all watches reach the stored values. The
 * seed determines the steps of each process.
 */
export async function churnWatches(
  { here, there }: Pick<KvHarness, "here" | "there">,
  seed: number,
): Promise<void> {
  const random = seeded(seed);
  const storedValuesByKey = new Map<string, string>();
  const watches: WatchedValues[] = [];
  const replaceWatch = (slot: number, prefix: string, isExactMatch: boolean): void => {
    watches[slot]?.[Symbol.dispose]();
    watches[slot] = new WatchedValues(there, prefix, isExactMatch);
  };
  const writeValue = async (store: Kv, key: string, value: string | null): Promise<void> => {
    await store.commit([{ key, value: value === null ? null : utf8(value) }]);
    if (value === null) storedValuesByKey.delete(key);
    else storedValuesByKey.set(key, value);
  };
  const endAll = (): void => watches.splice(0).forEach((watch) => watch[Symbol.dispose]());
  const untilAgreed = (round: number): Promise<unknown> =>
    until(() => watches.every((watch) => watch.agreesWith(storedValuesByKey)), {
      what: `the watches to have ${
        JSON.stringify([...storedValuesByKey])
      }, in round ${round} of seed ${seed}`,
      state: () => watches.join("\n"),
    });
  try {
    for (let round = 0; round < ROUND_COUNT; round++) {
      if (round % 2 === 0) {
        // Stop all watches, and start a watch for a single key. If the store shares work among watches, this makes that
        // work start again.
        endAll();
        replaceWatch(REPLACED_WATCH_COUNT, KEYS[below(random, KEYS.length)]!, true);
        await untilAgreed(round);
      }
      // A round writes each key once, so that no later write hides a missed write.
      const keys = [...KEYS];
      const takeKey = (): string => keys.splice(below(random, keys.length), 1)[0]!;
      const nextValue = (): string | null => below(random, 4) === 0 ? null : String(round);
      await Promise.all([here, there].map(async (store, writer) => {
        const [firstKey, secondKey, firstValue, secondValue] = [
          takeKey(),
          takeKey(),
          nextValue(),
          nextValue(),
        ];
        const [slot, readCount] = [2 * writer + below(random, 2), below(random, 6)];
        const prefix = below(random, 4) === 0 ? secondKey.slice(0, 2 + below(random, 2)) : secondKey;
        const isExactMatch = prefix === secondKey && below(random, 2) === 0;
        await writeValue(store, firstKey, firstValue);
        await pauseForReads(store, readCount);
        replaceWatch(slot, prefix, isExactMatch);
        await pauseForReads(store, readCount);
        await writeValue(store, secondKey, secondValue);
      }));
      await untilAgreed(round);
    }
  } finally {
    endAll();
  }
}
