/**
 * Caches filters and weights that a program creates anew for each call with the same arguments, as in `{ filters:
 * [byVersion("^1")] }`.
 *
 * @module
 */

/** Maximum number of cached objects. At the limit, the whole cache is cleared. */
const MAX_CACHED = 1_000;

/**
 * A cache that returns the same filter or weight object for the same key, so that the selector can reuse the nodes that
 * it found with that object.
 */
export class Reused<T> {
  readonly #cache = new Map<string, T>();

  /** @param create Creates the object if it is not cached. Its errors are passed on to the caller. */
  get(key: string, create: () => T): T {
    let cached = this.#cache.get(key);
    if (cached === undefined) {
      cached = create();
      if (this.#cache.size >= MAX_CACHED) this.#cache.clear();
      this.#cache.set(key, cached);
    }
    return cached;
  }
}
