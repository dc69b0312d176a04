/**
 * The client's side of a gRPC call.
 *
 * @module
 */

import { ErrorCode } from "../../http2/errors.ts";
import { headerOf } from "../../http2/fields.ts";
import { MuonError, withMetadata } from "../../model/errors.ts";
import { Metadata } from "../../model/metadata.ts";
import { renewalError } from "../../model/renewal.ts";
import { callTraceparent, TRACEPARENT } from "../../model/trace.ts";
import type { HeaderField, HttpStream, HttpStreamEvents, Peer } from "../../system/host.ts";
import { LazyPromise, rejected } from "../../util/lazy_promise.ts";
import { WheelTimer } from "../../util/timer_wheel.ts";
import { abortError } from "../muon_v1/errors.ts";
import type { CallHandle, ClientStream, ReplySink, RequestHeader } from "../transport.ts";
import { type GrpcContext, ID } from "./context.ts";
import {
  type Message,
  MessageIterator,
  type MessageReader,
  type MessageSource,
  MessageWriter,
} from "./messages.ts";
import { type Outcome, readOutcome, readResponseHead, resetError, type ResponseHead } from "./response.ts";

/** What a call needs of its connection. */
export interface CallCarrier {
  /** Clock, timers and limits. */
  readonly context: GrpcContext;
  /** The server. */
  readonly peer: Peer;
  /** Reads outputs. */
  readonly reader: MessageReader;
  /** The field from which both sides derive traces, if they do. */
  readonly traceSeed: HeaderField | undefined;
  /** Whether the server is muon itself, which sends headers only together with an output or an error. */
  readonly peerIsMuon: boolean;
  /** Whether the server ends the connection, and takes the calls that it has not begun on the next one. */
  readonly renewed: boolean;
  /** The headers of the last response. */
  lastResponse: ResponseHead | undefined;
  /** Called before {@link CallCarrier.finished} for a call that was sent, and whose caller waits no longer. */
  timedOut(call: OutboundCall): void;
  /** Called once for each call, when it is over. */
  finished(call: OutboundCall): void;
}

/** The results that only a call with a stream needs. */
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

/** A call of any kind. A single input has a sink, which gets a single output or the call itself as a stream. */
export class OutboundCall extends WheelTimer
  implements CallHandle, ClientStream, HttpStreamEvents, MessageSource {
  readonly head: RequestHeader;
  /** Deadline of the first message, in ms on the steady clock. */
  deadline: number | undefined = undefined;
  /** The `traceparent` that is sent besides the call's own metadata. */
  readonly ownTrace: string | undefined;
  readonly #carrier: CallCarrier;
  #input: Uint8Array | undefined;
  #sink: ReplySink | undefined;
  #results: StreamResults | undefined;
  #stream: HttpStream | undefined = undefined;
  #writer: MessageWriter | undefined = undefined;
  #response: ResponseHead | undefined = undefined;
  /** The first message, while it is not known whether more follow. */
  #first: Message | undefined = undefined;
  #inputEnded: boolean;
  /** Whether the output is a stream that has begun. */
  #streaming = false;
  #over = false;
  #canceled = false;
  #error: MuonError | undefined = undefined;
  #unlisten: (() => void) | undefined = undefined;

  /** Without `input` and `sink`, the input is a stream. */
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

  /** Before the start: whether the input is a stream. */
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
    this.#unlisten = () => signal.removeEventListener("abort", abort);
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
    // A server may respond before it has read all of the input.
    if (this.#over) return rejected(this.#error ?? new MuonError("canceled", "the call is over", { id: ID }));
    if (this.#writer !== undefined) return this.#writer.send(body);
    const sent = this.#results!.started.promise.then(() => this.send(body));
    sent.catch(() => {});
    return sent;
  }

  end(): void {
    if (this.#inputEnded) return;
    this.#inputEnded = true;
    this.#results!.started.promise.then(() => this.#writer!.end(), () => {});
  }

  cancel(error?: MuonError): void {
    if (this.#over) return;
    this.#canceled = true;
    if (error?.status === "deadline_exceeded" && this.#stream !== undefined) this.#carrier.timedOut(this);
    this.#fail(error ?? new MuonError("canceled", "the caller has canceled the call", { id: ID }));
  }

  /** Called when the deadline has passed. */
  fire(): void {
    const detail = this.#stream === undefined
      ? `the call waited ${this.head.timeout} ms, because the server accepts no more concurrent streams`
      : `no response within ${this.head.timeout} ms`;
    this.cancel(
      new MuonError("deadline_exceeded", detail, { id: ID, notProcessed: this.#stream === undefined }),
    );
  }

  writable(): void {
    this.#writer!.release();
  }

  aborted(code: number | undefined, reason: string): void {
    if (this.#stream!.ended) return;
    // grpc-go resets a stream at its deadline, which may arrive before our timer fires.
    if (code === ErrorCode.CANCEL && this.#carrier.context.clock.now() >= (this.deadline ?? Infinity)) {
      this.fire();
    } else if (code === ErrorCode.REFUSED_STREAM && this.#carrier.renewed) this.#fail(renewalError(ID));
    else this.#fail(resetError(code, reason));
  }

  readable(): void {
    if (this.#over) return;
    const stream = this.#stream!;
    try {
      if (this.#response === undefined) {
        // A response without messages may have its status in the headers.
        if (stream.ended && headerOf(stream.headers, "grpc-status") !== null) {
          return this.#end(readOutcome(stream.headers));
        }
        const carrier = this.#carrier;
        this.#response = carrier.lastResponse = readResponseHead(
          stream.headers,
          this.head.contentType,
          carrier.lastResponse,
        );
        this.#results?.header.resolve(this.#response.metadata);
        // A server that sends its headers early has begun a stream that may stay quiet.
        if (this.#expectsStream === true && !stream.ended && !carrier.peerIsMuon) this.#beginStream();
      }
      if (!this.#streaming && stream.available > 0) this.#readFirst(stream);
      if (stream.ended) this.#end(readOutcome(stream.trailers ?? []));
      this.#results?.messages.wake();
    } catch (error) {
      this.cancel(MuonError.from(error));
    }
  }

  /** Whether the output is a stream; `undefined` if neither the server nor the caller says it. */
  get #expectsStream(): boolean | undefined {
    const { kind } = this.head;
    return this.#response?.streaming ??
      (kind === undefined ? undefined : kind === "server" || kind === "bidi");
  }

  #readFirst(stream: HttpStream): void {
    const expected = this.#expectsStream;
    if (expected ?? !this.#inputEnded) return this.#beginStream();
    this.#first ??= this.#carrier.reader.take(stream, this.#response!.gzip);
    if (this.#first === undefined || stream.available === 0) return;
    if (expected === false) throw this.#notOne("several");
    this.#beginStream();
  }

  #notOne(sent: string): MuonError {
    return new MuonError(
      "unimplemented",
      `${this.head.endpoint} has one output, and the server sent ${sent}`,
      { id: ID },
    );
  }

  #beginStream(): void {
    this.#streaming = true;
    if (this.head.totalTimeout !== true) this.deadline = undefined;
    this.#carrier.context.wheel.cancel(this);
    const results = this.#results ??= new StreamResults(this);
    results.header.resolve(this.#response?.metadata ?? Metadata.EMPTY);
    results.streaming.resolve(true);
    const sink = this.#sink;
    this.#sink = undefined;
    sink?.reply(undefined, Metadata.EMPTY, this);
  }

  #end({ error, trailer }: Outcome): void {
    if (error !== undefined) return this.#fail(error, trailer);
    const first = this.#first;
    if (this.#streaming || first instanceof Uint8Array) return this.#succeed(trailer);
    if (first !== undefined) {
      return void first.then((output) => {
        this.#first = output;
        this.#succeed(trailer);
      }, (error) => this.cancel(MuonError.from(error)));
    }
    if (this.#expectsStream === false) return this.#fail(this.#notOne("none"), trailer);
    this.#beginStream();
    this.#succeed(trailer);
  }

  #succeed(trailer: Metadata): void {
    if (this.#over) return;
    this.#leave();
    this.#results?.streaming.resolve(false);
    this.#results?.trailer.resolve(trailer);
    if (this.#sink === undefined) return;
    this.#sink.header = this.#response!.metadata;
    this.#sink.reply(this.#first as Uint8Array, trailer, undefined);
  }

  #fail(cause: MuonError, trailer?: Metadata): void {
    if (this.#over) return;
    const { service, endpoint } = this.head;
    const located = cause.at({ service, endpoint, address: this.#carrier.peer.address });
    const error = this.#error = withMetadata(located, { header: this.#response?.metadata, trailer });
    this.#leave();
    const results = this.#results;
    if (results !== undefined) {
      for (const result of [results.started, results.header, results.streaming, results.trailer]) {
        result.reject(error);
      }
    }
    this.#sink?.fail(error);
  }

  #leave(): void {
    this.#over = true;
    this.#carrier.context.wheel.cancel(this);
    this.#unlisten?.();
    this.#stream?.reset(ErrorCode.CANCEL);
    this.#writer?.release(this.#error);
    this.#results?.messages.wake();
    this.#carrier.finished(this);
  }

  poll(): Message | undefined | null {
    if (!this.#streaming && !this.#over) return undefined;
    // A stream that the server failed delivers its messages before the error.
    if (this.#error === undefined || (this.#streaming && !this.#canceled)) {
      const message = this.#first ?? this.#carrier.reader.take(this.#stream!, this.#response?.gzip === true);
      this.#first = undefined;
      if (message !== undefined) return message;
    }
    if (this.#error !== undefined) throw this.#error;
    return this.#over ? null : undefined;
  }

  readFailed(error: MuonError): MuonError {
    this.cancel(error);
    return this.#error ?? error;
  }

  readerLeft(): void {
    this.cancel();
  }
}
