/**
 * Hides the writes of a process from its own running lists. A list is read page by page, so a loop that renames each
 * entry would otherwise also see the new names. Earlier releases read the whole list first, and programs rely on that.
 *
 * @module
 */

import { bucketOf, byUtf8 } from "../../kv.ts";
import type { Versioned } from "../../versioned.ts";

/**
 * Tracks the part of a range that a running list has not read yet, and the original values of the keys that are written
 * there.
 */
export class OpenList {
  /** The last key that was read. */
  #after: string;
  readonly #end: string;
  /** The entry that each key had before this process first wrote it. */
  readonly #originals = new Map<string, Versioned>();

  constructor(after: string, end: string) {
    this.#after = after;
    this.#end = end;
  }

  /** Whether a key must be read before it is written, because the list will still reach it and lacks its original value. */
  needsOriginalOf(key: string): boolean {
    return bucketOf(key) === bucketOf(this.#after) && byUtf8(this.#after, key) < 0 &&
      byUtf8(key, this.#end) < 0 && !this.#originals.has(key);
  }

  /** Remembers the original values of entries that were read before a write. */
  saveOriginals(entries: readonly Versioned[]): void {
    for (const entry of entries) if (this.needsOriginalOf(entry.key)) this.#originals.set(entry.key, entry);
  }

  /**
   * Returns the next page as it was before the writes of this process.
   *
   * @param last The last key that the page covers.
   */
  restore(page: readonly Versioned[], last: string = this.#end): Versioned[] {
    const entries = page.filter(({ key }) => key !== this.#after && !this.#originals.has(key));
    this.#after = last;
    for (const [key, original] of this.#originals) {
      if (byUtf8(key, last) > 0) continue;
      this.#originals.delete(key);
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
