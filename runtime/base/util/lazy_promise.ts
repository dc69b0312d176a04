/**
 * A promise that is created on first use.
 *
 * @module
 */

/**
 * A value that arrives later. Most calls never read their header or trailer, so no promise is created for them, and an
 * error causes no unhandled rejection.
 */
export class LazyPromise<T> {
  #state: "waits" | "has" | "failed" = "waits";
  #value: unknown;
  #promise: Promise<T> | undefined;
  #resolve: ((value: T) => void) | undefined;
  #reject: ((error: unknown) => void) | undefined;

  /** The promise. */
  get promise(): Promise<T> {
    if (this.#promise === undefined) {
      this.#promise = this.#state === "has"
        ? Promise.resolve(this.#value as T)
        : this.#state === "failed"
        ? Promise.reject(this.#value)
        : new Promise((resolve, reject) => {
          this.#resolve = resolve;
          this.#reject = reject;
        });
      // Prevents an unhandled rejection. The caller gets the same error from the call's messages.
      this.#promise.catch(ignore);
    }
    return this.#promise;
  }

  /** Resolves the promise. Does nothing if it is already resolved or rejected. */
  resolve(value: T): void {
    if (this.#state !== "waits") return;
    this.#state = "has";
    this.#value = value;
    this.#resolve?.(value);
  }

  /** Rejects the promise. Does nothing if it is already resolved or rejected. */
  reject(error: unknown): void {
    if (this.#state !== "waits") return;
    this.#state = "failed";
    this.#value = error;
    this.#reject?.(error);
  }
}

/** Returns a rejected promise that need not be awaited, because the error is also reported elsewhere. */
export function rejected(error: unknown): Promise<never> {
  const promise = Promise.reject(error);
  promise.catch(ignore);
  return promise;
}

function ignore(): void {}
