/**
 * Hides the writes of a process from its own running lists. A list is read page by page, so a loop that renames each
 * entry would otherwise also see the new names.
 *
 * @module
 */

import { bucketOf, byUtf8 } from "../../../os/store/kv.ts";
import type { Versioned } from "../../../os/store/driver.ts";

/**
 * Tracks the part of a range that a running list has not read yet, and the original values of the keys that are written
 * there.
 */
export class OpenList {
  /** The last key that was read. */
  #lastReadKey: string;
  readonly #endKey: string;
  /** The entry that each key had before this process first wrote it. */
  readonly #originalEntriesByKey = new Map<string, Versioned>();

  constructor(after: string, end: string) {
    this.#lastReadKey = after;
    this.#endKey = end;
  }

  /** Whether a key must be read before it is written, because the list will still reach it and lacks its original value. */
  needsOriginalOf(key: string): boolean {
    return bucketOf(key) === bucketOf(this.#lastReadKey) && byUtf8(this.#lastReadKey, key) < 0 &&
      byUtf8(key, this.#endKey) < 0 && !this.#originalEntriesByKey.has(key);
  }

  /** Remembers the original values of entries that were read before a write. */
  saveOriginals(entries: readonly Versioned[]): void {
    for (const entry of entries) {
      if (this.needsOriginalOf(entry.key)) this.#originalEntriesByKey.set(entry.key, entry);
    }
  }

  /**
   * Returns the next page as it was before the writes of this process.
   *
   * @param last The last key that the page covers.
   */
  restore(page: readonly Versioned[], last: string = this.#endKey): Versioned[] {
    const entries = page.filter(({ key }) =>
      key !== this.#lastReadKey && !this.#originalEntriesByKey.has(key)
    );
    this.#lastReadKey = last;
    for (const [key, original] of this.#originalEntriesByKey) {
      if (byUtf8(key, last) > 0) continue;
      this.#originalEntriesByKey.delete(key);
      if (original.data !== undefined) entries.push(original);
    }
    return entries.sort((a, b) => byUtf8(a.key, b.key));
  }
}

/** The running lists of a store. They are held weakly, because a program may drop an iterator without closing it. */
export class OpenLists {
  readonly #lists = new Set<WeakRef<OpenList>>();

  /** Registers a list until the returned object is disposed. */
  add(list: OpenList): Disposable {
    const reference = new WeakRef(list);
    this.#lists.add(reference);
    return { [Symbol.dispose]: () => void this.#lists.delete(reference) };
  }

  /** Returns the lists that are still running. */
  all(): OpenList[] {
    for (const reference of this.#lists) if (reference.deref() === undefined) this.#lists.delete(reference);
    return Array.from(this.#lists, (reference) => reference.deref()!);
  }
}
