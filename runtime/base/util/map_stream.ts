/**
 * Transforms the items of a stream for one reader: decodes them, validates them, or both.
 *
 * @module
 */

import { isPromise } from "./async.ts";

/**
 * Key of {@link Takeable}'s method. It is a symbol because an iterator may have its own `take` with another meaning.
 */
export const TAKE: unique symbol = Symbol("muon.take");

/** What {@link Takeable} returns when no item is available. */
export const NOTHING: unique symbol = Symbol("muon.nothing");

/** An iterator that can return an available item without a promise. */
export interface Takeable<T> {
  /** Returns the next item if it is available and no `next` is pending. Errors and the end are reported by `next`. */
  [TAKE](): T | typeof NOTHING;
}

/** Options of {@link MappedStream}. */
export interface MappedStreamOptions {
  /** Converts errors of the source and the transformation before the reader gets them. @default {the error itself} */
  readonly place?: ((error: unknown, job?: unknown) => unknown) | undefined;
}

/**
 * Applies a function to each item of a source, for one reader. It behaves like an async generator: it handles calls of
 * `next` in order, ends after the first error, and closes the source when the reader stops or an item cannot be
 * transformed. Unlike a generator, it closes at once on `return`, even while a `next` is pending.
 *
 * It is not a generator because generators create several promises for each item, and each wrapper adds more. Here an
 * available item needs only one.
 *
 * @example
 * ```ts
 * for await (const value of new MappedStream(exchange.messages, (body) => marshal.decode(body))) console.log(value);
 * ```
 */
export class MappedStream<S, T> implements AsyncIterableIterator<T, undefined>, AsyncDisposable, Takeable<T> {
  /** Iterator of the original items. A reader may read it directly and apply {@link transform} itself. */
  readonly source: AsyncIterator<S>;
  /** Converts an item of the source. */
  readonly transform: (item: S) => T | Promise<T>;
  readonly #takeable: Takeable<S> | undefined;
  readonly #place: MappedStreamOptions["place"];
  /** Whether a `next` is pending, or the source is being closed. */
  #busy = false;
  #over = false;
  /** Result for the next call of `next`, if taking an item led to a promise or an error. */
  #answer: Promise<IteratorResult<T, undefined>> | undefined = undefined;
  /** Calls of `next` that wait for the pending one. */
  #behind: (() => void)[] | undefined = undefined;

  /**
   * @param source Closed together with this iterator. Its own iterator is created at once.
   * @param transform Converts an item of the source. It may return a promise.
   */
  constructor(
    source: AsyncIterable<S>,
    transform: (item: S) => T | Promise<T>,
    options: MappedStreamOptions = {},
  ) {
    this.source = source[Symbol.asyncIterator]();
    this.#takeable = TAKE in this.source ? this.source as AsyncIterator<S> & Takeable<S> : undefined;
    this.transform = transform;
    this.#place = options.place;
  }

  /** Whether errors of the source are converted. If so, a reader must not read the source directly. */
  get places(): boolean {
    return this.#place !== undefined;
  }

  /** Returns the next item. */
  next(): Promise<IteratorResult<T, undefined>> {
    if (this.#answer === undefined) {
      if (this.#busy) return this.#queue();
      const value = this[TAKE]();
      if (value !== NOTHING) return Promise.resolve({ done: false, value });
    }
    const answer = this.#answer;
    if (answer === undefined) {
      return this.#over ? Promise.resolve({ done: true, value: undefined }) : this.#read();
    }
    this.#answer = undefined;
    return answer;
  }

  /** Returns the next item if it is available. */
  [TAKE](): T | typeof NOTHING {
    const source = this.#takeable;
    if (source === undefined || this.#busy || this.#over) return NOTHING;
    const item = source[TAKE]();
    if (item === NOTHING) return NOTHING;
    try {
      const value = this.transform(item);
      if (!isPromise(value)) return value;
      this.#answer = this.#await(value);
    } catch (error) {
      this.#answer = this.#fail(error);
    }
    // The reader gets this result from `next`. If it stops reading before, an error must not count as unhandled.
    this.#answer.catch(ignore);
    return NOTHING;
  }

  /** Stops reading. The source is closed, and a pending `next` returns the end. */
  async return(): Promise<IteratorResult<T, undefined>> {
    if (!this.#over) {
      this.#over = true;
      await this.source.return?.();
    }
    return { done: true, value: undefined };
  }

  /** Stops reading, and rejects with the given error. */
  async throw(error: unknown): Promise<IteratorResult<T, undefined>> {
    await this.return();
    throw error;
  }

  /** Returns itself. */
  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Stops reading. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  /** Waits for earlier calls of `next`. */
  #queue(): Promise<IteratorResult<T, undefined>> {
    return new Promise((resolve) => (this.#behind ??= []).push(() => resolve(this.next())));
  }

  #free(): void {
    this.#busy = false;
    while (!this.#busy && this.#behind !== undefined) {
      const next = this.#behind.shift()!;
      if (this.#behind.length === 0) this.#behind = undefined;
      next();
    }
  }

  #read(): Promise<IteratorResult<T, undefined>> {
    this.#busy = true;
    try {
      // This is the same promise, unless the source returned something else.
      return Promise.resolve(this.source.next()).then(this.#came, this.#failed);
    } catch (error) {
      return Promise.reject(error).catch(this.#failed);
    }
  }

  readonly #came = (
    result: IteratorResult<S>,
  ): IteratorResult<T, undefined> | Promise<IteratorResult<T, undefined>> => {
    if (result.done) {
      this.#over = true;
      this.#free();
      return { done: true, value: undefined };
    }
    let value: T | Promise<T>;
    try {
      value = this.transform(result.value);
    } catch (error) {
      return this.#fail(error);
    }
    if (isPromise(value)) return this.#await(value);
    this.#free();
    return { done: false, value };
  };

  /** The source failed. */
  readonly #failed = (error: unknown): never => {
    this.#over = true;
    this.#free();
    throw this.#told(error, this.#failed);
  };

  /** Waits for an asynchronous transformation. */
  async #await(item: Promise<T>): Promise<IteratorResult<T, undefined>> {
    this.#busy = true;
    try {
      const value = await item;
      this.#free();
      return { done: false, value };
    } catch (error) {
      return await this.#fail(error);
    }
  }

  /** Closes the source after a failed transformation, then throws the error. */
  async #fail(error: unknown): Promise<never> {
    this.#busy = this.#over = true;
    try {
      await this.source.return?.();
    } catch {
      // Only the first error is reported.
    }
    this.#free();
    throw this.#told(error);
  }

  #told(error: unknown, job?: unknown): unknown {
    return this.#place === undefined ? error : this.#place(error, job);
  }
}

function ignore(): void {}
