/**
 * Turns pushed values into an AsyncIterable, for watches and subscriptions.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";

/** Options of {@link PushIterator}. */
export interface PushIteratorOptions<T> {
  /** Maximum number of values that wait for the reader. @default {1024} */
  readonly limit?: number;
  /**
   * Called with all waiting values when one more than `limit` arrives. Returns the values to keep, at most `limit`.
   * @default {the reader gets the waiting values, then the error `resource_exhausted`}
   */
  readonly overflow?: (waiting: readonly T[]) => readonly T[];
  /** Ends the iteration at once, without an error. Waiting values are dropped. */
  readonly signal?: AbortSignal | undefined;
  /** Called once when the iteration ends, for any reason. It must not throw. */
  readonly closed?: () => void;
}

interface Reader<T> {
  resolve(result: IteratorResult<T, undefined>): void;
  reject(error: unknown): void;
}

/**
 * An AsyncIterable of pushed values, for one reader. The number of waiting values is limited.
 *
 * @example
 * ```ts
 * const numbers = new PushIterator<number>();
 * numbers.push(1);
 * numbers.end();
 * for await (const n of numbers) console.log(n); // 1
 * ```
 */
export class PushIterator<T> implements AsyncIterableIterator<T, undefined>, AsyncDisposable {
  #waiting: T[] = [];
  /** The values before those of `#waiting`, the oldest last. `shift` would move all values of a long array. */
  #oldest: T[] = [];
  #readers: Reader<T>[] = [];
  #ended = false;
  #error: { readonly value: unknown } | undefined;
  readonly #limit: number;
  readonly #options: PushIteratorOptions<T>;
  readonly #abort = () => this.#close();

  /** @throws {RangeError} If `limit` is not a whole number from 1. */
  constructor(options: PushIteratorOptions<T> = {}) {
    this.#limit = options.limit ?? 1024;
    if (!Number.isInteger(this.#limit) || this.#limit < 1) {
      throw new RangeError(
        `Limit of a push iterator must be a whole number from 1: current value is ${this.#limit}`,
      );
    }
    this.#options = options;
    if (options.signal?.aborted) this.#close();
    else options.signal?.addEventListener("abort", this.#abort, { once: true });
  }

  /** Number of values that wait for the reader. */
  get waiting(): number {
    return this.#oldest.length + this.#waiting.length;
  }

  /** Whether no more values can be pushed. */
  get ended(): boolean {
    return this.#ended;
  }

  /** Passes a value to the reader, or lets it wait. Returns `false` if the iteration is over. */
  push(value: T): boolean {
    if (this.#ended) return false;
    const reader = this.#readers.shift();
    if (reader !== undefined) {
      reader.resolve({ done: false, value });
      return true;
    }
    if (this.waiting < this.#limit) {
      this.#waiting.push(value);
      return true;
    }
    const { overflow } = this.#options;
    if (overflow === undefined) {
      this.end(new MuonError("resource_exhausted", `The reader is ${this.#limit} values behind`));
      return false;
    }
    this.#waiting = [...overflow([...this.#oldest.splice(0).reverse(), ...this.#waiting, value])];
    return true;
  }

  /** Ends the iteration. The reader still gets the waiting values, and then the error, if there is one. */
  end(error?: unknown): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#error = error === undefined ? undefined : { value: error };
    for (const reader of this.#readers.splice(0)) this.#finish(reader);
    this.#released();
  }

  /** Returns the next value. */
  next(): Promise<IteratorResult<T, undefined>> {
    if (this.waiting > 0) {
      if (this.#oldest.length === 0) [this.#oldest, this.#waiting] = [this.#waiting.reverse(), this.#oldest];
      return Promise.resolve({ done: false, value: this.#oldest.pop() as T });
    }
    return new Promise((resolve, reject) => {
      const reader = { resolve, reject };
      if (this.#ended) this.#finish(reader);
      else this.#readers.push(reader);
    });
  }

  /** Stops reading. Waiting values are dropped. */
  return(): Promise<IteratorResult<T, undefined>> {
    this.#close();
    return Promise.resolve({ done: true, value: undefined });
  }

  /** Returns itself. */
  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Ends the iteration. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  #close(): void {
    this.#waiting = [];
    this.#oldest = [];
    this.#error = undefined;
    this.end();
  }

  #finish(reader: Reader<T>): void {
    const error = this.#error;
    this.#error = undefined;
    if (error === undefined) reader.resolve({ done: true, value: undefined });
    else reader.reject(error.value);
  }

  #released(): void {
    this.#options.signal?.removeEventListener("abort", this.#abort);
    this.#options.closed?.();
  }
}
