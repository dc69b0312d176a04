/**
 * Cancels the background work of a resource when the resource closes. On the edge, each request opens and closes its
 * resources, and most requests start no background work. An `AbortController` is expensive on workerd, so it is created
 * only when its signal is needed.
 *
 * @module
 */

/** A lazy `AbortController` without an abort reason. It creates the real controller only when `signal` is read. */
export class Closing {
  #controller: AbortController | undefined;
  #isAborted = false;

  /** Whether {@link Closing.abort} was called. Unlike `signal.aborted`, this getter does not create the controller. */
  get aborted(): boolean {
    return this.#isAborted;
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#isAborted) this.#controller.abort();
    return this.#controller.signal;
  }

  abort(): void {
    this.#isAborted = true;
    this.#controller?.abort();
  }
}
