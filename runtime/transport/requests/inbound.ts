/**
 * The server's side of a call over a request-based transport.
 *
 * @module
 */

import { MuonError, withMetadata } from "../../base/model/errors.ts";
import { Metadata } from "../../base/model/metadata.ts";
import type { Limits } from "../../base/model/policy.ts";
import { type Clock, MAX_DELAY, type Timer } from "../../base/system/clock.ts";
import type { Peer } from "../../base/http/host.ts";
import { iterateUntil, single } from "../../base/util/async.ts";
import { tooLarge } from "../../base/http/body.ts";
import { isBytes, plainBytes } from "../../base/util/bytes.ts";
import { headersRefusal } from "../internal/metadata_limit.ts";
import { rejected } from "../../base/util/lazy_promise.ts";
import type { CallWatcher, IncomingCall, RequestHeader } from "../transport.ts";
import { MessageQueue } from "./messages.ts";
import type { TransportRequest, TransportResponse } from "./request_transport.ts";

/** What an {@link InboundCall} needs in addition to its request. */
export interface InboundCallOptions {
  /** The clock for timeouts. */
  readonly clock: Clock;
  /** Size limits for messages and metadata. */
  readonly limits: Limits;
  /** The caller. */
  readonly peer: Peer;
  /** The request's headers. */
  readonly metadata: Metadata;
  /** Called when the call is over and the transport has the whole response. */
  readonly finished: (call: InboundCall) => void;
}

/** An incoming call that arrived as a request of a request-based transport. */
export class InboundCall implements IncomingCall {
  readonly hidesUnknownErrors = true;
  readonly head: RequestHeader;
  readonly peer: Peer;
  readonly arrived: number;
  readonly body: Uint8Array | undefined;
  deadline: number | undefined;
  watcher: CallWatcher | undefined = undefined;
  readonly #request: TransportRequest;
  readonly #options: InboundCallOptions;
  readonly #response = Promise.withResolvers<Required<TransportResponse>>();
  readonly #controller = new AbortController();
  readonly #onCallerGone = () =>
    this.stop(new MuonError("canceled", "The caller is gone", { id: "muon.transport" }));
  /**
   * The input, if it is a stream. It is read ahead, so that a caller's disconnection is noticed even while the handler
   * does not read.
   */
  #input: MessageQueue | undefined;
  #timer: Timer | undefined;
  #output: MessageQueue | undefined;
  #header: Metadata = Metadata.EMPTY;
  #trailer: Metadata = Metadata.EMPTY;
  #isOver = false;

  constructor(request: TransportRequest, options: InboundCallOptions) {
    const { service, endpoint, contentType, timeout, idempotent, body, signal } = request;
    const { clock } = options;
    this.#request = request;
    this.#options = options;
    this.head = { service, endpoint, contentType, timeout, idempotent, metadata: options.metadata };
    this.peer = options.peer;
    this.body = isBytes(body) ? plainBytes(body) : undefined;
    this.arrived = clock.now();
    // Prevent an unhandled rejection, because the transport may await the response only later.
    this.#response.promise.catch(() => {});
    if (timeout > 0) {
      this.deadline = this.arrived + timeout;
      this.#timer = clock.after(Math.min(timeout, MAX_DELAY), () => {
        this.stop(
          new MuonError("deadline_exceeded", `No response within ${timeout} ms`, { id: "muon.transport" }),
        );
      });
    }
    if (signal?.aborted) this.#onCallerGone();
    else signal?.addEventListener("abort", this.#onCallerGone, { once: true });
    if (!isBytes(body) && !this.#isOver) void this.#readInput(body, this.#input = new MessageQueue(() => {}));
  }

  /** The response; rejects with the call's error. */
  get response(): Promise<Required<TransportResponse>> {
    return this.#response.promise;
  }

  get over(): boolean {
    return this.#isOver;
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  get messages(): AsyncIterable<Uint8Array> {
    return this.#input ?? single(this.body!);
  }

  header(metadata: Metadata): void {
    if (!this.#isOver && !this.#failIfTooLarge(metadata)) this.#header = metadata;
  }

  reply(body: Uint8Array, trailer: Metadata = Metadata.EMPTY): void {
    if (this.#isOver || this.#failIfTooLarge(trailer)) return;
    this.#endCall();
    this.#response.resolve({ headers: this.#header.toJSON(), body, trailers: trailer.toJSON() });
  }

  send(message: Uint8Array): Promise<void> | undefined {
    if (this.#isOver) return rejected(this.signal.reason ?? new MuonError("canceled", "The call is over"));
    return this.#beginStream().push(message);
  }

  end(trailer: Metadata = Metadata.EMPTY): void {
    if (this.#isOver || this.#failIfTooLarge(trailer)) return;
    this.#trailer = trailer;
    this.#beginStream().end();
    this.#endCall();
  }

  fail(failure: MuonError, trailer: Metadata = Metadata.EMPTY): void {
    if (this.#isOver) return;
    // Leave out a trailer that cannot be sent, so that the caller still gets the original error.
    if (this.#metadataError(trailer) !== undefined) trailer = Metadata.EMPTY;
    const error = withMetadata(failure, { header: this.#header, trailer });
    this.#trailer = trailer;
    this.#output?.end(error);
    this.#endCall();
    this.#response.reject(error);
  }

  /** Ends the call early: the caller gets the error, and the handler's signal is aborted. */
  stop(error: MuonError): void {
    if (!this.#isOver) this.watcher?.ended(error.status, error.detail);
    this.#endCall();
    this.#input?.abort(error);
    this.#output?.abort(error);
    this.#options.finished(this);
    this.#response.reject(error);
    this.#controller.abort(error);
  }

  /** Begins a response that is a stream. */
  #beginStream(): MessageQueue {
    if (this.#output !== undefined) return this.#output;
    // Stop the timer, because the timeout limits only the wait for the first message, not the whole stream.
    this.#timer?.cancel();
    this.deadline = undefined;
    const output = this.#output = new MessageQueue((isEarly) => {
      if (isEarly) this.#onCallerGone();
      else this.#options.finished(this);
    });
    const getTrailers = () => this.#trailer.toJSON();
    this.#response.resolve({
      headers: this.#header.toJSON(),
      body: output,
      get trailers() {
        return getTrailers();
      },
    });
    return output;
  }

  /** Reads the input into a queue. It never rejects. */
  async #readInput(body: AsyncIterable<Uint8Array>, input: MessageQueue): Promise<void> {
    const { maxMessage } = this.#options.limits;
    try {
      for await (const message of iterateUntil(body, this.signal)) {
        if (message.length > maxMessage) {
          throw tooLarge(message.length, { limit: maxMessage, what: "input", id: "muon.transport" });
        }
        await input.push(message);
      }
      input.end();
    } catch (error) {
      if (error instanceof MuonError) input.end(error);
      else this.#onCallerGone();
    }
  }

  #metadataError(metadata: Metadata): MuonError | undefined {
    return headersRefusal(metadata, { limit: this.#options.limits.maxMetadata, id: "muon.transport" });
  }

  /**
   * Fails the call if the given headers or trailers are larger than this process would accept. Returns whether it
   * failed the call.
   */
  #failIfTooLarge(metadata: Metadata): boolean {
    const refusal = this.#metadataError(metadata);
    if (refusal === undefined) return false;
    this.watcher?.ended(refusal.status, refusal.detail);
    this.fail(refusal);
    return true;
  }

  #endCall(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#timer?.cancel();
    this.#request.signal?.removeEventListener("abort", this.#onCallerGone);
    this.#input?.abort(undefined);
    // If the output is a stream, the call is finished only later, when the transport has read that stream.
    if (this.#output === undefined) this.#options.finished(this);
  }
}
