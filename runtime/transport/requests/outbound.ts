/**
 * The client's side of a call over a request-based transport.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { Metadata } from "../../base/model/metadata.ts";
import type { Limits } from "../../base/model/policy.ts";
import { type Clock, MAX_DELAY, type Timer } from "../../base/system/clock.ts";
import { iterateUntil } from "../../base/util/async.ts";
import { tooLarge } from "../../base/http/body.ts";
import { isBytes, plainBytes } from "../../base/util/bytes.ts";
import { LazyPromise, rejected } from "../../base/util/lazy_promise.ts";
import type { CallHandle, ClientStream, ReplySink, RequestHeader } from "../transport.ts";
import { MessageQueue } from "./messages.ts";
import type { MessageBody, TransportRequest, TransportResponse } from "./request_transport.ts";

/** What a call needs from its connection. */
export interface OutboundHost {
  /** Clock for timeouts. */
  readonly clock: Clock;
  /** Limits of this process. */
  readonly limits: Limits;
  /**
   * Sends a call's request.
   *
   * @throws {MuonError} If this client refuses to send the request, or the request fails.
   */
  send(call: OutboundCall): Promise<TransportResponse>;
  /** Converts what the transport threw to the error of a call. */
  failure(thrown: unknown, head: RequestHeader): MuonError;
  /** Removes a call that is over. */
  leave(call: OutboundCall, error: MuonError | undefined): void;
}

/** A call that is made as a request: with one input and a sink for the response, or with a stream of inputs. */
export class OutboundCall implements CallHandle, ClientStream {
  /** The service, endpoint and options of the call. */
  readonly head: RequestHeader;
  readonly #connection: OutboundHost;
  readonly #sink: ReplySink | undefined;
  readonly #signal: AbortSignal | undefined;
  readonly #controller = new AbortController();
  readonly #input: MessageQueue | undefined;
  readonly #body: MessageBody;
  readonly #response = new LazyPromise<TransportResponse>();
  readonly #header = new LazyPromise<Metadata>();
  readonly #trailer = new LazyPromise<Metadata>();
  readonly #isStreamingPromise = new LazyPromise<boolean>();
  readonly #onAbort = () =>
    this.cancel(MuonError.from(this.#signal!.reason, { status: "canceled", id: "muon.transport" }));
  #timer: Timer | undefined;
  /** Whether the response has been passed to the sink. */
  #hasResponded = false;
  #isOver = false;
  #error: MuonError | undefined;

  /** @param options Either a `body` with its `sink`, or neither if the input is a stream. `signal` cancels the call. */
  constructor(
    connection: OutboundHost,
    head: RequestHeader,
    options: {
      readonly body?: Uint8Array;
      readonly sink?: ReplySink;
      readonly signal?: AbortSignal | undefined;
    },
  ) {
    this.#connection = connection;
    this.head = head;
    this.#sink = options.sink;
    this.#signal = options.signal;
    if (options.body === undefined) this.#input = new MessageQueue(() => {});
    this.#body = options.body ?? this.#input!;
  }

  /** The request, as the transport's `send` receives it. */
  get request(): TransportRequest {
    const { service, endpoint, contentType, metadata, timeout, idempotent } = this.head;
    return {
      service,
      endpoint,
      contentType,
      headers: metadata.toJSON(),
      timeout,
      idempotent,
      body: this.#body,
      signal: this.#controller.signal,
    };
  }

  get header(): Promise<Metadata> {
    return this.#header.promise;
  }

  get trailer(): Promise<Metadata> {
    return this.#trailer.promise;
  }

  get streaming(): Promise<boolean> {
    return this.#isStreamingPromise.promise;
  }

  get messages(): AsyncIterable<Uint8Array> {
    return this.#messages();
  }

  /** Sends the request. It never rejects. */
  async start(): Promise<void> {
    try {
      // Wait for a microtask, because the sink must not be called before `unary` has returned.
      await undefined;
      if (this.#isOver) return;
      const { timeout } = this.head;
      if (timeout > 0 && this.#sink?.timed !== true) {
        const onTimeout = () => this.#fail(timeoutError(timeout));
        this.#timer = this.#connection.clock.after(Math.min(timeout, MAX_DELAY), onTimeout);
      }
      if (this.#signal?.aborted) return this.#onAbort();
      this.#signal?.addEventListener("abort", this.#onAbort, { once: true });
      this.#handleResponse(await this.#connection.send(this));
    } catch (error) {
      this.#fail(MuonError.from(error));
    }
  }

  send(message: Uint8Array): Promise<void> | undefined {
    if (this.#isOver) return rejected(this.#error ?? new MuonError("canceled", "The call is over"));
    return this.#input!.push(message);
  }

  end(): void {
    this.#input?.end();
  }

  cancel(error: MuonError = new MuonError("canceled", "The caller canceled the call")): void {
    this.#fail(error);
  }

  #handleResponse(response: TransportResponse): void {
    const { body, headers, trailers } = response;
    if (this.#isOver) return discardBody(body);
    this.#timer?.cancel();
    const header = Metadata.from(headers);
    if (!isBytes(body)) {
      this.#header.resolve(header);
      this.#response.resolve(response);
      this.#isStreamingPromise.resolve(true);
      this.#hasResponded = true;
      this.#sink?.reply(undefined, Metadata.EMPTY, this);
      return;
    }
    this.#checkSize(body);
    const trailer = Metadata.from(trailers);
    this.#finish(undefined);
    this.#header.resolve(header);
    this.#response.resolve(response);
    this.#isStreamingPromise.resolve(false);
    this.#trailer.resolve(trailer);
    this.#hasResponded = true;
    if (this.#sink === undefined) return;
    this.#sink.header = header;
    this.#sink.reply(plainBytes(body), trailer, undefined);
  }

  async *#messages(): AsyncGenerator<Uint8Array, void> {
    const response = await this.#response.promise;
    const { body } = response;
    if (isBytes(body)) return yield plainBytes(body);
    try {
      for await (const message of iterateUntil(body, this.#controller.signal)) {
        this.#checkSize(message);
        yield plainBytes(message);
      }
      const trailer = Metadata.from(response.trailers);
      this.#finish(undefined);
      this.#trailer.resolve(trailer);
    } catch (error) {
      this.#fail(this.#connection.failure(error, this.head));
      throw this.#error;
    } finally {
      // Cancel the call if the reader has left its loop early.
      if (!this.#isOver) this.cancel();
    }
  }

  /** @throws {MuonError} If a message is larger than this process accepts. */
  #checkSize({ length }: Uint8Array): void {
    const { maxMessage } = this.#connection.limits;
    if (length <= maxMessage) return;
    throw tooLarge(length, { limit: maxMessage, what: "output", id: "muon.transport" });
  }

  #fail(error: MuonError): void {
    if (this.#isOver) return;
    this.#error = error;
    this.#finish(error);
    for (const promise of [this.#header, this.#response, this.#isStreamingPromise, this.#trailer]) {
      promise.reject(error);
    }
    this.#controller.abort(error);
    if (!this.#hasResponded) this.#sink?.fail(error);
  }

  #finish(error: MuonError | undefined): void {
    this.#isOver = true;
    this.#timer?.cancel();
    this.#signal?.removeEventListener("abort", this.#onAbort);
    this.#input?.abort(error);
    this.#connection.leave(this, error);
  }
}

/** Closes a response stream that will not be read, so that the transport can release it. */
function discardBody(body: MessageBody): void {
  if (!isBytes(body)) void body[Symbol.asyncIterator]().return?.().catch(() => {});
}

function timeoutError(timeout: number): MuonError {
  return new MuonError("deadline_exceeded", `No response within ${timeout} ms`, { id: "muon.transport" });
}
