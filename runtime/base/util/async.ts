/**
 * Helpers for promises and async iterables.
 *
 * @module
 */

/** Whether a value is an AsyncIterable. muon treats such values as streams. */
export function isStream(value: unknown): value is AsyncIterable<unknown> {
  return typeof value === "object" && value !== null && Symbol.asyncIterator in value;
}

/** Whether a value is a promise or behaves like one. */
export function isPromise(value: unknown): value is Promise<unknown> {
  return typeof value === "object" && value !== null &&
    typeof (value as { then?: unknown }).then === "function";
}

/** Passes a value to the next step: at once, or when its promise is fulfilled. */
export function andThen<T, R>(value: T | Promise<T>, next: (value: T) => R | Promise<R>): R | Promise<R> {
  return isPromise(value) ? value.then(next) : next(value);
}

/** Returns the promise's outcome, or rejects with the signal's reason if the signal is aborted first. */
export function untilAborted<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return promise;
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason);
    if (signal.aborted) abort();
    else signal.addEventListener("abort", abort, { once: true });
    void promise.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}

/** Lets callers wait for something that can happen again and again, such as a server that becomes idle. */
export class Wakeup {
  #next: PromiseWithResolvers<void> | undefined;

  /** Resolves at the next {@link wake}, or when the signal is aborted. */
  wait(signal: AbortSignal): Promise<void> {
    this.#next ??= Promise.withResolvers();
    return untilAborted(this.#next.promise, signal).catch(() => {});
  }

  /** Ends all current waits. */
  wake(): void {
    this.#next?.resolve();
    this.#next = undefined;
  }
}

/**
 * Returns the values of an iterable until a signal is aborted. The iterable is then closed without waiting for it,
 * because it may ignore the signal.
 *
 * @throws The signal's reason, if the signal is aborted.
 */
export async function* iterateUntil<T>(
  values: AsyncIterable<T>,
  signal: AbortSignal,
): AsyncGenerator<T, void> {
  const iterator = values[Symbol.asyncIterator]();
  let ended = false;
  try {
    for (;;) {
      const result = await untilAborted(Promise.resolve(iterator.next()), signal);
      if (result.done) {
        ended = true;
        return;
      }
      yield result.value;
    }
  } finally {
    if (!ended) (async () => await iterator.return?.())().catch(() => {});
  }
}

/** Returns a function that loads something once. A failure is not kept: the process may have been out of files. */
export function loadOnce<T>(load: () => Promise<T>): () => Promise<T> {
  let loading: Promise<T> | undefined;
  return () => {
    if (loading === undefined) (loading = load()).catch((): undefined => loading = undefined);
    return loading;
  };
}

/** Returns a stream of one value. */
export async function* single<T>(value: T): AsyncGenerator<T, void> {
  yield value;
}
