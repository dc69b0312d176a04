/**
 * Rejects the pending operations of an object when the object is closed.
 *
 * @module
 */

/**
 * Rejects pending operations when their owner closes. It replaces an `AbortController`, which a long-lived object
 * cannot keep on workerd, because a signal there belongs to the request that created it.
 */
export class Ending {
  readonly #pendingRejects = new Set<(reason: Error) => void>();
  #reason: Error | undefined;

  /** Rejects all pending and future calls of {@link during} with the given reason. */
  end(reason: Error): void {
    this.#reason ??= reason;
    for (const reject of this.#pendingRejects) reject(this.#reason);
  }

  /**
   * Runs `work` and returns its result, but rejects as soon as {@link end} is called. After `end`, the work is not
   * started.
   */
  async during<T>(work: () => Promise<T>): Promise<T> {
    if (this.#reason !== undefined) throw this.#reason;
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    this.#pendingRejects.add(reject);
    try {
      work().then(resolve, reject);
      return await promise;
    } finally {
      this.#pendingRejects.delete(reject);
    }
  }
}
