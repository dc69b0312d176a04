/**
 * The client's side of a gRPC call.
 *
 * @module
 */

import { ErrorCode } from "../../../runtime/base/http/http2/errors.ts";
import { headerOf } from "../../../runtime/base/http/http2/fields.ts";
import { MuonError, withMetadata } from "../../../runtime/base/model/errors.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import { renewalError } from "../../../runtime/base/model/renewal.ts";
import { callTraceparent, TRACEPARENT } from "../../../runtime/base/model/trace.ts";
import type { HeaderField, HttpStream, HttpStreamEvents, Peer } from "../../../runtime/base/http/host.ts";
import { LazyPromise, rejected } from "../../../runtime/base/util/lazy_promise.ts";
import { WheelTimer } from "../../../runtime/base/util/timer_wheel.ts";
import { abortError } from "../../../runtime/transport/driver.ts";
import type {
  CallHandle,
  ClientStream,
  ReplySink,
  RequestHeader,
} from "../../../runtime/transport/transport.ts";
import { GRPC_ERROR_ID, type GrpcContext } from "../context.ts";
import {
  type Message,
  MessageIterator,
  type MessageReader,
  type MessageSource,
  MessageWriter,
} from "../messages.ts";
import { type Outcome, readOutcome, readResponseHead, resetError, type ResponseHead } from "./response.ts";

/** What a call needs of its connection. */
export interface CallCarrier {
  /** Clock, timers and limits. */
  readonly context: GrpcContext;
  /** The server. */
  readonly peer: Peer;
  /** Reads the output messages of calls. */
  readonly reader: MessageReader;
  /**
   * The header from which both sides derive the trace ids of calls; `undefined` if this connection does not derive
   * them.
   */
  readonly traceSeed: HeaderField | undefined;
  /** Whether the server is muon itself, which sends headers only together with an output or an error. */
  readonly peerIsMuon: boolean;
  /**
   * Whether the server is only renewing the connection, so that calls that it has not begun can move to a new
   * connection.
   */
  readonly renewed: boolean;
  /** The headers of the last response. */
  lastResponse: ResponseHead | undefined;
  /** Called when a call that was sent has timed out, before {@link CallCarrier.finished}. */
  timedOut(call: OutboundCall): void;
  /** Called once for each call, when it is over. */
  finished(call: OutboundCall): void;
}

/** The promises and the message iterator that only a streaming call needs. */
class StreamResults {
  readonly header = new LazyPromise<Metadata>();
  readonly trailer = new LazyPromise<Metadata>();
  readonly streaming = new LazyPromise<boolean>();
  /** Resolves when the call has its HTTP/2 stream. */
  readonly started = new LazyPromise<void>();
  readonly messages: MessageIterator;

  constructor(source: MessageSource) {
    this.messages = new MessageIterator(source);
  }
}

/**
 * An outgoing gRPC call of any kind. A call with a single input has a sink, which receives either the single output or,
 * if the output is a stream, this call.
 */
export class OutboundCall extends WheelTimer
  implements CallHandle, ClientStream, HttpStreamEvents, MessageSource {
  readonly head: RequestHeader;
  /** Deadline of the first message, in ms on the monotonic clock. */
  deadline: number | undefined = undefined;
  /** The `traceparent` that is sent in addition to the call's metadata. */
  readonly ownTrace: string | undefined;
  readonly #carrier: CallCarrier;
  #input: Uint8Array | undefined;
  #sink: ReplySink | undefined;
  #results: StreamResults | undefined;
  #stream: HttpStream | undefined = undefined;
  #writer: MessageWriter | undefined = undefined;
  #response: ResponseHead | undefined = undefined;
  /** The first output message, held back while it is not known whether more messages follow. */
  #firstMessage: Message | undefined = undefined;
  #inputEnded: boolean;
  /** Whether the output is a stream that has begun. */
  #isStreaming = false;
  #isOver = false;
  #isCanceled = false;
  #error: MuonError | undefined = undefined;
  #removeAbortListener: (() => void) | undefined = undefined;

  /** Omit `input` and `sink` if the input is a stream. */
  constructor(carrier: CallCarrier, head: RequestHeader, input?: Uint8Array, sink?: ReplySink) {
    super();
    this.#carrier = carrier;
    this.head = head;
    this.ownTrace = head.metadata.trace === undefined
      ? sink?.trace?.traceparent
      : head.metadata.get(TRACEPARENT);
    this.#input = input;
    this.#sink = sink;
    this.#inputEnded = sink !== undefined;
    this.#results = sink === undefined ? new StreamResults(this) : undefined;
    if (head.timeout === 0) return;
    const { clock, wheel } = carrier.context;
    this.deadline = sink?.deadline ?? clock.now() + head.timeout;
    if (sink?.timed !== true) wheel.set(this, this.deadline);
  }

  /** Whether the input is a stream. It is valid only until {@link OutboundCall.start} is called. */
  get hasInputStream(): boolean {
    return this.#input === undefined;
  }

  get traceparent(): string | undefined {
    const { traceSeed } = this.#carrier;
    return this.ownTrace ?? (traceSeed && this.#stream && callTraceparent(traceSeed.value, this.#stream.id));
  }

  get started(): Promise<void> | undefined {
    return this.#stream === undefined ? this.#results!.started.promise : undefined;
  }

  get header(): Promise<Metadata> {
    return this.#results!.header.promise;
  }

  get trailer(): Promise<Metadata> {
    return this.#results!.trailer.promise;
  }

  get streaming(): Promise<boolean> {
    return this.#results!.streaming.promise;
  }

  get messages(): AsyncIterable<Uint8Array> {
    return this.#results!.messages;
  }

  /** Cancels the call when the signal is aborted. */
  follow(signal: AbortSignal): void {
    const abort = () => this.cancel(abortError(signal.reason));
    if (signal.aborted) return abort();
    signal.addEventListener("abort", abort, { once: true });
    this.#removeAbortListener = () => signal.removeEventListener("abort", abort);
  }

  /** Begins the call on a stream whose headers are sent. */
  start(stream: HttpStream): void {
    this.#stream = stream;
    stream.events = this;
    this.#writer = new MessageWriter(stream, this.head.compression === "gzip");
    if (this.#input !== undefined) void this.#writer.send(this.#input, true);
    this.#input = undefined;
    this.#results?.started.resolve();
  }

  send(body: Uint8Array): Promise<void> | undefined {
    // The call may already be over, because a server may respond before it has read all of the input.
    if (this.#isOver) {
      return rejected(this.#error ?? new MuonError("canceled", "the call is over", { id: GRPC_ERROR_ID }));
    }
    if (this.#writer !== undefined) return this.#writer.send(body);
    const whenSent = this.#results!.started.promise.then(() => this.send(body));
    whenSent.catch(() => {});
    return whenSent;
  }

  end(): void {
    if (this.#inputEnded) return;
    this.#inputEnded = true;
    this.#results!.started.promise.then(() => this.#writer!.end(), () => {});
  }

  cancel(error?: MuonError): void {
    if (this.#isOver) return;
    this.#isCanceled = true;
    if (error?.status === "deadline_exceeded" && this.#stream !== undefined) this.#carrier.timedOut(this);
    this.#fail(error ?? new MuonError("canceled", "the caller has canceled the call", { id: GRPC_ERROR_ID }));
  }

  /** Called when the deadline has passed. */
  fire(): void {
    const detail = this.#stream === undefined
      ? `the call waited ${this.head.timeout} ms, because the server accepts no more concurrent streams`
      : `no response within ${this.head.timeout} ms`;
    this.cancel(
      new MuonError("deadline_exceeded", detail, {
        id: GRPC_ERROR_ID,
        notProcessed: this.#stream === undefined,
      }),
    );
  }

  writable(): void {
    this.#writer!.release();
  }

  aborted(code: number | undefined, reason: string): void {
    if (this.#stream!.ended) return;
    // Treat a reset after the deadline as a timeout. grpc-go resets a stream at its deadline, and the reset may arrive
    // before our timer fires.
    if (code === ErrorCode.CANCEL && this.#carrier.context.clock.now() >= (this.deadline ?? Infinity)) {
      this.fire();
    } else if (code === ErrorCode.REFUSED_STREAM && this.#carrier.renewed) {
      this.#fail(renewalError(GRPC_ERROR_ID));
    } else this.#fail(resetError(code, reason));
  }

  readable(): void {
    if (this.#isOver) return;
    const stream = this.#stream!;
    try {
      if (this.#response === undefined) {
        // A response without messages may have its status in the headers.
        if (stream.ended && headerOf(stream.headers, "grpc-status") !== null) {
          return this.#endWithOutcome(readOutcome(stream.headers));
        }
        const carrier = this.#carrier;
        this.#response = carrier.lastResponse = readResponseHead(
          stream.headers,
          this.head.contentType,
          carrier.lastResponse,
        );
        this.#results?.header.resolve(this.#response.metadata);
        // Treat early headers from another server as the beginning of the stream, because its first message may not
        // come for a long time.
        if (this.#expectsStream === true && !stream.ended && !carrier.peerIsMuon) this.#beginStream();
      }
      if (!this.#isStreaming && stream.available > 0) this.#readFirstMessage(stream);
      if (stream.ended) this.#endWithOutcome(readOutcome(stream.trailers ?? []));
      this.#results?.messages.wake();
    } catch (error) {
      this.cancel(MuonError.from(error));
    }
  }

  /** Whether the output is a stream; `undefined` if neither the server nor the caller has said so. */
  get #expectsStream(): boolean | undefined {
    const { kind } = this.head;
    return this.#response?.streaming ??
      (kind === undefined ? undefined : kind === "server" || kind === "bidi");
  }

  #readFirstMessage(stream: HttpStream): void {
    const expectsStream = this.#expectsStream;
    if (expectsStream ?? !this.#inputEnded) return this.#beginStream();
    this.#firstMessage ??= this.#carrier.reader.take(stream, this.#response!.gzip);
    if (this.#firstMessage === undefined || stream.available === 0) return;
    if (expectsStream === false) throw this.#wrongOutputCountError("several");
    this.#beginStream();
  }

  #wrongOutputCountError(outputCount: string): MuonError {
    return new MuonError(
      "unimplemented",
      `${this.head.endpoint} has one output, and the server sent ${outputCount}`,
      { id: GRPC_ERROR_ID },
    );
  }

  #beginStream(): void {
    this.#isStreaming = true;
    if (this.head.totalTimeout !== true) this.deadline = undefined;
    this.#carrier.context.wheel.cancel(this);
    const results = this.#results ??= new StreamResults(this);
    results.header.resolve(this.#response?.metadata ?? Metadata.EMPTY);
    results.streaming.resolve(true);
    const sink = this.#sink;
    this.#sink = undefined;
    sink?.reply(undefined, Metadata.EMPTY, this);
  }

  #endWithOutcome({ error, trailer }: Outcome): void {
    if (error !== undefined) return this.#fail(error, trailer);
    const firstMessage = this.#firstMessage;
    if (this.#isStreaming || firstMessage instanceof Uint8Array) return this.#succeed(trailer);
    if (firstMessage !== undefined) {
      return void firstMessage.then((output) => {
        this.#firstMessage = output;
        this.#succeed(trailer);
      }, (error) => this.cancel(MuonError.from(error)));
    }
    if (this.#expectsStream === false) return this.#fail(this.#wrongOutputCountError("none"), trailer);
    this.#beginStream();
    this.#succeed(trailer);
  }

  #succeed(trailer: Metadata): void {
    if (this.#isOver) return;
    this.#cleanUp();
    this.#results?.streaming.resolve(false);
    this.#results?.trailer.resolve(trailer);
    if (this.#sink === undefined) return;
    this.#sink.header = this.#response!.metadata;
    this.#sink.reply(this.#firstMessage as Uint8Array, trailer, undefined);
  }

  #fail(cause: MuonError, trailer?: Metadata): void {
    if (this.#isOver) return;
    const { service, endpoint } = this.head;
    const errorWithLocation = cause.at({ service, endpoint, address: this.#carrier.peer.address });
    const error = this.#error = withMetadata(errorWithLocation, {
      header: this.#response?.metadata,
      trailer,
    });
    this.#cleanUp();
    const results = this.#results;
    if (results !== undefined) {
      for (const result of [results.started, results.header, results.streaming, results.trailer]) {
        result.reject(error);
      }
    }
    this.#sink?.fail(error);
  }

  #cleanUp(): void {
    this.#isOver = true;
    this.#carrier.context.wheel.cancel(this);
    this.#removeAbortListener?.();
    this.#stream?.reset(ErrorCode.CANCEL);
    this.#writer?.release(this.#error);
    this.#results?.messages.wake();
    this.#carrier.finished(this);
  }

  poll(): Message | undefined | null {
    if (!this.#isStreaming && !this.#isOver) return undefined;
    // If the server has failed a stream, deliver the received messages before the error.
    if (this.#error === undefined || (this.#isStreaming && !this.#isCanceled)) {
      const message = this.#firstMessage ??
        this.#carrier.reader.take(this.#stream!, this.#response?.gzip === true);
      this.#firstMessage = undefined;
      if (message !== undefined) return message;
    }
    if (this.#error !== undefined) throw this.#error;
    return this.#isOver ? null : undefined;
  }

  readFailed(error: MuonError): MuonError {
    this.cancel(error);
    return this.#error ?? error;
  }

  readerLeft(): void {
    this.cancel();
  }
}
