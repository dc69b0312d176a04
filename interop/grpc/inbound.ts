/**
 * The server's side of a gRPC call.
 *
 * @module
 */

import { ErrorCode } from "../../runtime/base/http/http2/errors.ts";
import { indexedField } from "../../runtime/base/http/http2/fields.ts";
import { errorReason, MuonError, withReason } from "../../runtime/base/model/errors.ts";
import { Metadata } from "../../runtime/base/model/metadata.ts";
import { callTraceparent, TRACEPARENT } from "../../runtime/base/model/trace.ts";
import type { HeaderField, HttpStream, HttpStreamEvents, Peer } from "../../runtime/base/http/host.ts";
import { rejected } from "../../runtime/base/util/lazy_promise.ts";
import { WheelTimer } from "../../runtime/base/util/timer_wheel.ts";
import { writeError } from "../go_micro/mucp/errors.ts";
import { statusFields, withProtobufDetails } from "../../runtime/transport/driver.ts";
import type { CallHandler, CallWatcher, IncomingCall } from "../../runtime/transport/transport.ts";
import type { AbandonedHandlers } from "./internal/abandoned.ts";
import { GRPC_ERROR_ID, type GrpcContext } from "./context.ts";
import { appendPairs, GZIP_ENCODING_FIELD, metadataRefusal, withFields } from "./internal/headers.ts";
import {
  type Message,
  MessageIterator,
  type MessageReader,
  type MessageSource,
  MessageWriter,
} from "./messages.ts";
import type { GrpcRequest } from "./internal/request.ts";

const OK_TRAILERS = [indexedField("grpc-status", "0")];
/**
 * Maximum number of characters of an error's message and details together. gRPC's libraries for Java and C accept 8 KiB
 * of trailers.
 */
const MAX_ERROR_LENGTH = 7_000;
/** A reset counts as part of a flood if its call is younger than this, in ms, and has not reached its deadline. */
const MIN_TIMEOUT = 5;

/** What a call needs of its server. */
export interface CallOwner {
  /** Clock, timers and limits. */
  readonly context: GrpcContext;
  /** Reads the input messages of calls. */
  readonly reader: MessageReader;
  /** Handles the calls. */
  readonly accept: CallHandler;
  /** The running calls whose input or output is a stream. */
  readonly streamingCalls: Set<InboundCall>;
  /** Called once for each call, when it is over. */
  finished(): void;
}

/** A call that arrived on an HTTP/2 stream. */
export class InboundCall extends WheelTimer implements IncomingCall, HttpStreamEvents, MessageSource {
  readonly hidesUnknownErrors = true;
  readonly head: GrpcRequest;
  readonly peer: Peer;
  readonly arrived: number;
  body: Uint8Array | undefined = undefined;
  deadline: number | undefined = undefined;
  watcher: CallWatcher | undefined = undefined;
  over = false;
  readonly #owner: CallOwner;
  readonly #stream: HttpStream;
  readonly #writer: MessageWriter;
  readonly #abandoned: AbandonedHandlers;
  /** Whether `#abandoned` counts the handler of this call. */
  #isAbandoned = false;
  #phase: "reading" | "decompressing" | "handled" = "reading";
  #header = Metadata.EMPTY;
  #headersSent = false;
  /** The headers that were set after the first ones had been sent. They are sent as trailers. */
  #lateHeader = Metadata.EMPTY;
  #hasBegunToRead = false;
  #messages: MessageIterator | undefined = undefined;
  #controller: AbortController | undefined = undefined;
  /** The error, if the call ended early. */
  #abortError: MuonError | undefined = undefined;

  constructor(
    owner: CallOwner,
    stream: HttpStream,
    head: GrpcRequest,
    { peer, abandoned }: { readonly peer: Peer; readonly abandoned: AbandonedHandlers },
  ) {
    super();
    this.#abandoned = abandoned;
    this.#owner = owner;
    this.#stream = stream;
    this.#writer = new MessageWriter(stream, head.gzip);
    this.head = head;
    this.peer = peer;
    this.arrived = owner.context.clock.now();
    stream.events = this;
  }

  /** Passes the call to the handler: at once if the input is a stream, otherwise when the input has arrived. */
  start(): void {
    const { error, timeout, client, inputStream, service, endpoint } = this.head;
    const { accept, context, streamingCalls } = this.#owner;
    if (error !== undefined) return this.stop(error);
    if (this.#abandoned.blocks(this.head)) {
      this.#stream.expectReset?.();
      const detail = `too many handlers of ${endpoint} still run although their calls have ended`;
      return this.stop(
        new MuonError("resource_exhausted", detail, { id: GRPC_ERROR_ID, notProcessed: true }),
      );
    }
    if (timeout > 0) this.deadline = this.arrived + timeout;
    // Treat an unknown endpoint as taking a stream, so that the call fails at once. Its caller may wait for a response
    // before it ends the input.
    if (client === "muon" ? inputStream : accept.takesStream?.(service, endpoint) ?? true) {
      streamingCalls.add(this);
      this.#passToHandler(undefined);
    } else this.readable();
    if (!this.over && this.deadline !== undefined) context.wheel.set(this, this.deadline);
  }

  get isGrpc(): boolean {
    return true;
  }

  get alwaysStream(): boolean {
    return this.head.client !== "muon";
  }

  get traceparent(): string | undefined {
    const { traceSeed } = this.head;
    return traceSeed && callTraceparent(traceSeed, this.#stream.id);
  }

  get sampled(): boolean | undefined {
    return this.head.traceSeed === undefined ? undefined : false;
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#abortError !== undefined) this.#controller.abort(this.#abortError);
    return this.#controller.signal;
  }

  get messages(): AsyncIterable<Uint8Array> {
    return this.#messages ??= new MessageIterator(this);
  }

  readable(): void {
    if (this.#phase !== "reading" || this.over) return this.#messages?.wake();
    try {
      const input = this.#readSingleInput();
      if (input === undefined) return;
      if (input instanceof Uint8Array) return this.#passToHandler(input);
      this.#phase = "decompressing";
      input.then((body) => this.#passToHandler(body), (error) => this.stop(MuonError.from(error)));
    } catch (error) {
      this.stop(MuonError.from(error));
    }
  }

  #readSingleInput(): Message | undefined {
    const stream = this.#stream;
    const { reader } = this.#owner;
    const { endpoint, client, gzip } = this.head;
    const size = reader.sizeOfNext(stream);
    if (stream.available > size || (stream.ended && stream.available === 0)) {
      const inputCount = stream.available === 0 ? "none" : "several";
      throw new MuonError("unimplemented", `${endpoint} takes one input, and the caller sent ${inputCount}`, {
        id: GRPC_ERROR_ID,
      });
    }
    // Do not wait for the end of the input from a Go Micro client, because it does not end the input of a
    // server-streaming call.
    if (stream.ended || client === "go-micro") return reader.take(stream, gzip);
    // Ask for one byte more than the message, because some clients end a stream only while its flow-control window is
    // open.
    return void stream.want(size + 1);
  }

  #passToHandler(body: Uint8Array | undefined): void {
    if (this.over) return;
    this.#phase = "handled";
    this.body = body;
    this.#owner.accept(this);
  }

  poll(): Message | undefined | null {
    if (this.#abortError !== undefined) throw this.#abortError;
    if (!this.#hasBegunToRead) this.#sendEarlyHeaders();
    if (this.over) return null;
    return this.#owner.reader.take(this.#stream, this.head.gzip) ?? (this.#stream.ended ? null : undefined);
  }

  /**
   * Sends the headers that the handler has set before it reads, because a client may wait for them before it sends. muon's
   * client does not, and needs the headers to tell a stream from a value.
   */
  #sendEarlyHeaders(): void {
    this.#hasBegunToRead = true;
    const header = this.watcher?.header ?? Metadata.EMPTY;
    if (header.size === 0 || this.head.client === "muon" || this.#headersSent || !this.#canSend(header)) {
      return;
    }
    this.#header = header;
    this.#sendHeaders(this.head.format.standardResponseHeaders);
  }

  readFailed(error: MuonError): MuonError {
    // Create a new error without `notProcessed`, because the handler is already running.
    this.stop(
      withReason(new MuonError(error.status, error.detail, { id: GRPC_ERROR_ID }), errorReason(error)),
    );
    return this.#abortError ?? error;
  }

  header(metadata: Metadata): void {
    if (!this.#canSend(metadata)) return;
    if (!this.#headersSent) return void (this.#header = metadata);
    this.#lateHeader = Metadata.from([...metadata].filter(([key, value]) => this.#header.get(key) !== value));
  }

  reply(body: Uint8Array, trailer: Metadata = Metadata.EMPTY): void {
    if (!this.#canSend(trailer)) return this.#onLateReturn();
    this.#sendHeaders(this.head.format.value);
    void this.#writer.send(body);
    this.#finishCall(withFields(OK_TRAILERS, trailer));
  }

  begin(): void {
    if (!this.over) this.#owner.streamingCalls.add(this);
  }

  send(body: Uint8Array): Promise<void> | undefined {
    if (this.over) {
      return rejected(
        this.#abortError ?? new MuonError("canceled", "the call is over", { id: GRPC_ERROR_ID }),
      );
    }
    if (!this.#headersSent) {
      this.#sendHeaders(this.head.format.stream);
      // For muon's client, remove the deadline with the first message. gRPC's deadline covers the whole call, but
      // muon's covers only the wait for the first message.
      if (this.head.client === "muon") {
        this.deadline = undefined;
        this.#owner.context.wheel.cancel(this);
      }
    }
    return this.#writer.send(body);
  }

  end(trailer: Metadata = Metadata.EMPTY): void {
    if (!this.#canSend(trailer)) return this.#onLateReturn();
    this.#sendHeaders(this.head.format.stream);
    this.#finishCall(withFields(OK_TRAILERS, trailer));
  }

  fail(error: MuonError, trailer: Metadata = Metadata.EMPTY): void {
    if (this.over) return this.#onLateReturn();
    this.#expectResetAfterTimeout();
    const { client, format: { standardResponseHeaders } } = this.head;
    // For Go Micro's client, put the error as Go Micro's JSON into the message and send no details. That client panics
    // on details of other types.
    const status = client === "go-micro"
      ? statusFields(new MuonError(error.status, writeError(error)), 4 * MAX_ERROR_LENGTH)
      : client === "muon"
      ? statusFields(error, MAX_ERROR_LENGTH, errorReason(error))
      : statusFields(this.head.mentionsMuon ? error : withProtobufDetails(error), MAX_ERROR_LENGTH);
    if (this.#header.size > 0) this.#sendHeaders(standardResponseHeaders);
    const fields = appendPairs(this.#headersSent ? [] : [...standardResponseHeaders], status);
    // Leave out a trailer that cannot be sent, so that the caller still gets the original error.
    this.#finishCall(this.#metadataError(trailer) === undefined ? withFields(fields, trailer) : fields);
  }

  /** Ends the call early: the caller gets the error, and the handler's signal is aborted. */
  stop(error: MuonError): void {
    if (this.over) return;
    this.#abortError = error;
    if (this.#phase === "handled") this.watcher?.ended(error.status, error.detail);
    else {
      const { head: { service, endpoint, metadata }, peer } = this;
      this.#owner.accept.refused?.({
        service,
        endpoint,
        peer,
        error,
        traceparent: metadata.get(TRACEPARENT) ?? this.traceparent,
      });
    }
    this.fail(error);
    this.#writer.release(error);
    this.#controller?.abort(error);
  }

  /** Called when the deadline has passed. */
  fire(): void {
    this.stop(
      new MuonError("deadline_exceeded", `the call did not end within ${this.head.timeout} ms`, {
        id: GRPC_ERROR_ID,
      }),
    );
  }

  writable(): void {
    this.#writer.release();
  }

  aborted(code: number | undefined, reason: string): void {
    const detail = code === ErrorCode.CANCEL ? "the caller has canceled the call" : reason;
    this.stop(
      new MuonError(code === ErrorCode.ENHANCE_YOUR_CALM ? "resource_exhausted" : "canceled", detail, {
        id: GRPC_ERROR_ID,
      }),
    );
  }

  /**
   * Keeps the reset of a call that may have timed out from the flood guard, and counts its running handler instead. That
   * applies even if the call ends here first, because the client has often sent its reset already.
   */
  #expectResetAfterTimeout(): void {
    const { arrived, deadline = Infinity } = this;
    if (this.#owner.context.clock.now() < Math.min(arrived + MIN_TIMEOUT, deadline)) return;
    const isHandlerRunning = this.#abortError !== undefined && this.#phase === "handled";
    this.#isAbandoned = isHandlerRunning && this.#abandoned.add(this.head);
    if (this.#isAbandoned || !isHandlerRunning) this.#stream.expectReset?.();
  }

  /** Called when the handler returns after the end of its call. */
  #onLateReturn(): void {
    if (this.#isAbandoned) this.#abandoned.remove(this.head);
    this.#isAbandoned = false;
  }

  #metadataError(metadata: Metadata): MuonError | undefined {
    return metadataRefusal(metadata, this.#owner.context.limits.maxMetadata, "response");
  }

  /** Fails the call if the metadata cannot be sent. Returns whether the call goes on. */
  #canSend(metadata: Metadata): boolean {
    const refusal = this.#metadataError(metadata);
    if (refusal !== undefined) this.stop(refusal);
    return !this.over;
  }

  #sendHeaders(headersForMuonClient: readonly HeaderField[]): void {
    if (this.#headersSent) return;
    this.#headersSent = true;
    const { client, format, gzip } = this.head;
    const fields = client === "muon" ? headersForMuonClient : format.standardResponseHeaders;
    this.#stream.writeHeaders(
      withFields(gzip ? [...fields, GZIP_ENCODING_FIELD] : fields, this.#header),
      false,
    );
  }

  #finishCall(trailers: readonly HeaderField[]): void {
    if (this.over) return;
    this.over = true;
    const owner = this.#owner;
    this.#writer.end(withFields(trailers, this.#lateHeader));
    this.#messages?.wake();
    owner.context.wheel.cancel(this);
    owner.streamingCalls.delete(this);
    owner.finished();
  }
}
