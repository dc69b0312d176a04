/**
 * A set of keys in the order of their UTF-8, for ranges in memory.
 *
 * @module
 */

import { byUtf8 } from "./kv.ts";

/** Keeps keys in a sorted array. */
export class SortedKeys {
  readonly #keys: string[];

  constructor(keys: Iterable<string>) {
    this.#keys = [...keys].sort(byUtf8);
  }

  /** Adds a key, unless the set has it. */
  add(key: string): void {
    const at = this.#indexOf(key);
    if (this.#keys[at] !== key) this.#keys.splice(at, 0, key);
  }

  /** Removes a key, if the set has it. */
  delete(key: string): void {
    const at = this.#indexOf(key);
    if (this.#keys[at] === key) this.#keys.splice(at, 1);
  }

  /** Returns the keys from `first` up to `end`, but not `end`. The set must not change meanwhile. */
  *between(first: string, end: string): Generator<string, void> {
    const last = this.#indexOf(end);
    for (let at = this.#indexOf(first); at < last; at++) yield this.#keys[at]!;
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
