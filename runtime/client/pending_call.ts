/**
 * The object that a call returns. It supports `await`, `for await` and `.then`. Whether the response is a value or a
 * stream is known only when it arrives.
 *
 * @module
 */

import type { Stream, UntypedCall } from "../base/model/call.ts";
import { isError, MuonError, ofCall } from "../base/model/errors.ts";
import { MappedStream } from "../base/util/map_stream.ts";
import { Metadata } from "../base/model/metadata.ts";
import type { CallHandle } from "../transport/transport.ts";
import { addAwaiting } from "./internal/callers.ts";

/** The decoded response stream of a call. */
export interface Answers extends AsyncIterable<unknown> {
  /** Returns the metadata that comes before the first item. */
  readonly header: () => Promise<Metadata>;
  /** Metadata that follows the last item. */
  readonly trailer: Promise<Metadata>;
  /** Ends the call. */
  cancel(error: MuonError): void;
}

const END: IteratorReturnResult<undefined> = Object.freeze({ done: true, value: undefined });

type Resolve = (value: never) => void;
type Reject = (error: unknown) => void;

/**
 * The functions that settle the promise that was created last. A shared executor stores them here, so that no call
 * creates a closure.
 */
let lastResolve: Resolve;
let lastReject: Reject;
const takeLast = (resolve: Resolve, reject: Reject): void => {
  lastResolve = resolve;
  lastReject = reject;
};

/**
 * A call in progress. It extends `Promise`, because an engine awaits a native promise without creating a second one.
 *
 * A failed call causes no unhandled rejection: the caller may await it later, or never.
 */
export class PendingCall<T = unknown> extends Promise<T> implements UntypedCall<T> {
  readonly #resolve: Resolve;
  readonly #reject: Reject;
  readonly #unobserved: (call: PendingCall<unknown>, error: MuonError) => void;
  #isSettled = false;
  #observed = false;
  #iterated = false;
  #header: Metadata = Metadata.EMPTY;
  #trailer: Metadata = Metadata.EMPTY;
  #stream: AnswerStream | undefined = undefined;
  #handle: CallHandle | undefined = undefined;
  readonly #span: { end(error?: MuonError): void } | undefined;

  static {
    // This detects whether the call is awaited. `await`, `then` and `Promise.all` begin by reading the promise's
    // `constructor` (ECMAScript's PromiseResolve and SpeciesConstructor). Because the result is `Promise`, `then`
    // returns a plain promise, and `await` creates none.
    Object.defineProperty(this.prototype, "constructor", {
      get(this: PendingCall): PromiseConstructor {
        if (#observed in this) this.#observed = true;
        return Promise;
      },
    });
  }

  /**
   * @param unobserved Called if the call fails before anything awaits it.
   * @param span Ended with the call. @default {the call is not recorded}
   */
  constructor(
    unobserved: (call: PendingCall<unknown>, error: MuonError) => void,
    span?: { end(error?: MuonError): void },
  ) {
    super(takeLast);
    this.#resolve = lastResolve;
    this.#reject = lastReject;
    this.#unobserved = unobserved;
    this.#span = span;
  }

  /** Whether the caller has awaited, iterated or canceled the call. If not, a failure is reported to `unobserved`. */
  get observed(): boolean {
    return this.#observed;
  }

  /** Whether the caller reads the response in a loop, as that of a stream. */
  get iterated(): boolean {
    return this.#iterated;
  }

  /** Whether the promise has its value, its stream or its error. */
  get settled(): boolean {
    return this.#isSettled;
  }

  /** The call's `traceparent`, if it is known. */
  get traceparent(): string | undefined {
    return this.#handle?.traceparent;
  }

  /** Sets the handle that {@link PendingCall.cancel} uses to end the call. */
  cancelWith(handle: CallHandle): void {
    this.#handle = handle;
  }

  /** Resolves the call with one value. */
  succeed(value: unknown, trailer: Metadata, header: Metadata = Metadata.EMPTY): void {
    if (this.#isSettled) return;
    this.#isSettled = true;
    this.#header = header;
    this.#trailer = trailer;
    this.#span?.end();
    this.#resolve(value as never);
  }

  /** Resolves the call with a stream. */
  stream(answers: Answers): void {
    if (this.#isSettled) return answers.cancel(canceled());
    this.#isSettled = true;
    this.#stream = new AnswerStream(answers);
    const span = this.#span;
    if (span !== undefined) {
      answers.trailer.then(() => span.end(), (error) => span.end(MuonError.from(error)));
    }
    this.#resolve(this.#stream as never);
  }

  /**
   * Rejects the call.
   *
   * @param callers `await` adds the code that awaits the call to the error's stack. @default {the stack is not changed}
   */
  fail(error: MuonError, callers?: "await"): void {
    if (this.#isSettled) return;
    this.#isSettled = true;
    this.#span?.end(error);
    ofCall(error);
    if (callers === undefined) {
      this.#handleRejection();
      this.#reject(error);
    } else {
      // V8 knows the awaiting code only in a job of a promise. So this call follows a promise whose job adds that code.
      const job = Promise.withResolvers<void>();
      const reject = () => {
        addAwaiting(error, reject);
        this.#handleRejection();
        throw error;
      };
      this.#resolve(job.promise.then(reject) as never);
      job.resolve();
    }
    if (!this.#observed) this.#unobserved(this as PendingCall<unknown>, error);
  }

  /** Prevents an unhandled rejection, without marking the call as observed. */
  #handleRejection(): void {
    const observed = this.#observed;
    this.catch(ignore);
    this.#observed = observed;
  }

  get header(): Promise<Metadata> {
    return this.then(() => this.#stream === undefined ? this.#header : this.#stream.header);
  }

  get trailer(): Promise<Metadata> {
    return this.then(() => this.#stream === undefined ? this.#trailer : this.#stream.trailer);
  }

  [Symbol.asyncIterator](): AsyncIterableIterator<T, undefined> {
    this.#iterated = true;
    return new CallItems(this);
  }

  cancel(reason?: unknown): void {
    this.#observed = true;
    if (this.#stream !== undefined) return this.#stream.cancel(reason);
    if (this.#isSettled) return;
    const error = canceled(reason);
    this.#handle?.cancel(error);
    this.fail(error);
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.cancel();
    return Promise.resolve();
  }
}

/**
 * Iterates over the response of a call: the items of its stream, or its one value. It is not a generator, because a
 * generator creates several extra promises for each item.
 */
class CallItems<T> implements AsyncIterableIterator<T, undefined> {
  readonly #call: PendingCall<T>;
  #items: MappedStream<T, T> | undefined = undefined;
  #over = false;

  constructor(call: PendingCall<T>) {
    this.#call = call;
  }

  next(): Promise<IteratorResult<T, undefined>> {
    if (this.#items !== undefined) return this.#items.next();
    if (this.#over) return Promise.resolve(END);
    return this.#call.then(this.#answered, this.#failed);
  }

  /** Called when the caller leaves the loop. Cancels the call. */
  async return(): Promise<IteratorResult<T, undefined>> {
    this.#over = true;
    await this.#items?.return();
    this.#call.cancel();
    return END;
  }

  async throw(error: unknown): Promise<IteratorResult<T, undefined>> {
    await this.return();
    throw error;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  readonly #answered = (
    answer: T,
  ): IteratorResult<T, undefined> | Promise<IteratorResult<T, undefined>> => {
    // If the caller requested the next item before the first one arrived, the stream is already open here.
    if (this.#items !== undefined) return this.#items.next();
    if (this.#over) return END;
    if (answer instanceof AnswerStream) return (this.#items = this.#itemsOf(answer)).next();
    this.#over = true;
    return { done: false, value: answer };
  };

  readonly #failed = (error: unknown): IteratorResult<T, undefined> => {
    if (this.#over) return END;
    this.#over = true;
    throw error;
  };

  #itemsOf(stream: AnswerStream): MappedStream<T, T> {
    const items = stream[Symbol.asyncIterator]();
    if (items instanceof MappedStream) return items;
    // The iterable comes from an interceptor. If it fails, the call is canceled, because nothing reads its stream any
    // more.
    const place = (error: unknown) => {
      this.#call.cancel();
      return error;
    };
    return new MappedStream({ [Symbol.asyncIterator]: () => items as AsyncIterator<T> }, (item) => item, {
      place,
    });
  }
}

/** The stream that `await` returns for a call. It has no `then`, so that an async function can return it. */
class AnswerStream implements Stream<unknown> {
  readonly #answers: Answers;

  constructor(answers: Answers) {
    this.#answers = answers;
  }

  get header(): Promise<Metadata> {
    return this.#answers.header();
  }

  get trailer(): Promise<Metadata> {
    return this.#answers.trailer;
  }

  [Symbol.asyncIterator](): AsyncIterator<unknown> {
    return this.#answers[Symbol.asyncIterator]();
  }

  cancel(reason?: unknown): void {
    this.#answers.cancel(canceled(reason));
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.cancel();
    return Promise.resolve();
  }
}

/**
 * Returns the error of a call that the caller canceled, with the caller's reason as its cause. If the reason is a
 * {@link MuonError}, returns the reason itself.
 */
export function canceled(reason?: unknown): MuonError {
  if (reason instanceof MuonError) return reason;
  const detail = isError(reason) && reason.message !== ""
    ? `The caller canceled the call: ${reason.message}`
    : "The caller canceled the call";
  const status = isError(reason) && reason.name === "TimeoutError" ? "deadline_exceeded" : "canceled";
  return new MuonError(status, detail, { id: "muon.client", cause: reason });
}

function ignore(): void {}
