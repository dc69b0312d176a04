/**
 * A ring buffer: a list that keeps only its latest items.
 *
 * @module
 */

/**
 * A ring buffer. It keeps the latest items, and drops the oldest item when it is full. Memory is allocated only as
 * items are added.
 *
 * @example
 * ```ts
 * const ring = new RingBuffer<number>(2);
 * for (const item of [1, 2, 3]) ring.add(item);
 * ring.since(0); // [2, 3]
 * ```
 */
export class RingBuffer<T> {
  /**
   * How many items were ever added. Pass this count to {@link RingBuffer.since} to get only the items that are added
   * afterwards.
   */
  added = 0;
  readonly #capacity: number;
  readonly #items: T[] = [];

  /** @param size Maximum number of items that are kept; at least 1. */
  constructor(size: number) {
    this.#capacity = size;
  }

  /** Adds an item. */
  add(item: T): void {
    this.#items[this.added++ % this.#capacity] = item;
  }

  /**
   * Returns the items that were added after the first `count` items, oldest first. Items that were already dropped are
   * left out.
   */
  since(count: number): T[] {
    const startIndex = Math.max(count, this.added - this.#capacity);
    return Array.from(
      { length: this.added - startIndex },
      (_, at) => this.#items[(startIndex + at) % this.#capacity]!,
    );
  }
}
