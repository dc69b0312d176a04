/**
 * A set of keys in the order of their UTF-8 bytes, for range reads in memory.
 *
 * @module
 */

import { byUtf8 } from "../kv.ts";

/** A set of keys, held in a sorted array. */
export class SortedKeys {
  readonly #keys: string[];

  constructor(keys: Iterable<string>) {
    this.#keys = [...keys].sort(byUtf8);
  }

  /** Adds a key, unless the set has it. */
  add(key: string): void {
    const index = this.#indexOf(key);
    if (this.#keys[index] !== key) this.#keys.splice(index, 0, key);
  }

  /** Removes a key, if the set has it. */
  delete(key: string): void {
    const index = this.#indexOf(key);
    if (this.#keys[index] === key) this.#keys.splice(index, 1);
  }

  /** Yields the keys from `first` (inclusive) to `end` (exclusive). The set must not change during the iteration. */
  *between(first: string, end: string): Generator<string, void> {
    const endIndex = this.#indexOf(end);
    for (let index = this.#indexOf(first); index < endIndex; index++) yield this.#keys[index]!;
  }

  /** Returns the index of the first key that is not less than the given key. */
  #indexOf(key: string): number {
    let low = 0;
    let high = this.#keys.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (byUtf8(this.#keys[middle]!, key) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
