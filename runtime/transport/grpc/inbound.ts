/**
 * The server's side of a gRPC call.
 *
 * @module
 */

import { ErrorCode } from "../../http2/errors.ts";
import { indexedField } from "../../http2/fields.ts";
import { givenReason, MuonError, withReason } from "../../model/errors.ts";
import { Metadata } from "../../model/metadata.ts";
import { callTraceparent, TRACEPARENT } from "../../model/trace.ts";
import type { HeaderField, HttpStream, HttpStreamEvents, Peer } from "../../system/host.ts";
import { rejected } from "../../util/lazy_promise.ts";
import { WheelTimer } from "../../util/timer_wheel.ts";
import { writeError } from "../mucp/errors.ts";
import { withProtobufDetails } from "../protobuf_details.ts";
import type { CallHandler, CallWatcher, IncomingCall } from "../transport.ts";
import { type GrpcContext, ID } from "./context.ts";
import { appendPairs, GZIP, metadataRefusal, withFields } from "./headers.ts";
import {
  type Message,
  MessageIterator,
  type MessageReader,
  type MessageSource,
  MessageWriter,
} from "./messages.ts";
import type { GrpcRequest } from "./request.ts";
import { statusFields } from "./wire.ts";

const OK = [indexedField("grpc-status", "0")];
/** Most characters of an error's text and details. gRPC's libraries for Java and C accept 8 KiB of trailers. */
const MAX_ERROR = 7_000;

/** What a call needs of its server. */
export interface CallOwner {
  /** Clock, timers and limits. */
  readonly context: GrpcContext;
  /** Reads inputs. */
  readonly reader: MessageReader;
  /** Handles the calls. */
  readonly accept: CallHandler;
  /** Calls with a stream that are not over. */
  readonly streaming: Set<InboundCall>;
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
  #phase: "reading" | "decompressing" | "handled" = "reading";
  #header = Metadata.EMPTY;
  #headersSent = false;
  #messages: MessageIterator | undefined = undefined;
  #controller: AbortController | undefined = undefined;
  /** The error, if the call ended early. */
  #aborted: MuonError | undefined = undefined;

  constructor(owner: CallOwner, stream: HttpStream, head: GrpcRequest, peer: Peer) {
    super();
    this.#owner = owner;
    this.#stream = stream;
    this.#writer = new MessageWriter(stream, head.gzip);
    this.head = head;
    this.peer = peer;
    this.arrived = owner.context.clock.now();
    stream.events = this;
  }

  /** Passes the call to the handler: at once if the input is a stream, otherwise when it has arrived. */
  start(): void {
    const { error, timeout, client, inputStream, service, endpoint } = this.head;
    const { accept, context, streaming } = this.#owner;
    if (error !== undefined) return this.stop(error);
    if (timeout > 0) this.deadline = this.arrived + timeout;
    // An unknown endpoint counts as a stream: its caller may wait for a response before it ends the input.
    if (client === "muon" ? inputStream : accept.takesStream?.(service, endpoint) ?? true) {
      streaming.add(this);
      this.#handle(undefined);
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
    if (this.#aborted !== undefined) this.#controller.abort(this.#aborted);
    return this.#controller.signal;
  }

  get messages(): AsyncIterable<Uint8Array> {
    return this.#messages ??= new MessageIterator(this);
  }

  readable(): void {
    if (this.#phase !== "reading" || this.over) return this.#messages?.wake();
    try {
      const input = this.#singleInput();
      if (input === undefined) return;
      if (input instanceof Uint8Array) return this.#handle(input);
      this.#phase = "decompressing";
      input.then((body) => this.#handle(body), (error) => this.stop(MuonError.from(error)));
    } catch (error) {
      this.stop(MuonError.from(error));
    }
  }

  #singleInput(): Message | undefined {
    const stream = this.#stream;
    const { reader } = this.#owner;
    const { endpoint, client, gzip } = this.head;
    const size = reader.sizeOfNext(stream);
    if (stream.available > size || (stream.ended && stream.available === 0)) {
      const sent = stream.available === 0 ? "none" : "several";
      throw new MuonError("unimplemented", `${endpoint} takes one input, and the caller sent ${sent}`, {
        id: ID,
      });
    }
    // Go Micro's clients do not end the input of a server stream.
    if (stream.ended || client === "go-micro") return reader.take(stream, gzip);
    // One byte more: some clients end a stream only while its window is open.
    return void stream.want(size + 1);
  }

  #handle(body: Uint8Array | undefined): void {
    if (this.over) return;
    this.#phase = "handled";
    this.body = body;
    this.#owner.accept(this);
  }

  poll(): Message | undefined | null {
    if (this.#aborted !== undefined) throw this.#aborted;
    if (this.over) return null;
    return this.#owner.reader.take(this.#stream, this.head.gzip) ?? (this.#stream.ended ? null : undefined);
  }

  readFailed(error: MuonError): MuonError {
    // A new error without `notProcessed`, because the handler is running.
    this.stop(withReason(new MuonError(error.status, error.detail, { id: ID }), givenReason(error)));
    return this.#aborted ?? error;
  }

  header(metadata: Metadata): void {
    if (this.#canSend(metadata)) this.#header = metadata;
  }

  reply(body: Uint8Array, trailer: Metadata = Metadata.EMPTY): void {
    if (!this.#canSend(trailer)) return;
    this.#sendHeaders(this.head.format.value);
    void this.#writer.send(body);
    this.#finish(withFields(OK, trailer));
  }

  begin(): void {
    if (!this.over) this.#owner.streaming.add(this);
  }

  send(body: Uint8Array): Promise<void> | undefined {
    if (this.over) {
      return rejected(this.#aborted ?? new MuonError("canceled", "the call is over", { id: ID }));
    }
    if (!this.#headersSent) {
      this.#sendHeaders(this.head.format.stream);
      // gRPC's deadline is for the whole call, muon's for the first message.
      if (this.head.client === "muon") {
        this.deadline = undefined;
        this.#owner.context.wheel.cancel(this);
      }
    }
    return this.#writer.send(body);
  }

  end(trailer: Metadata = Metadata.EMPTY): void {
    if (!this.#canSend(trailer)) return;
    this.#sendHeaders(this.head.format.stream);
    this.#finish(withFields(OK, trailer));
  }

  fail(error: MuonError, trailer: Metadata = Metadata.EMPTY): void {
    if (this.over) return;
    const { client, format: { plain } } = this.head;
    // Go Micro's client reads its own JSON from the message, and panics on details of other types.
    const status = client === "go-micro"
      ? statusFields(new MuonError(error.status, writeError(error)), 4 * MAX_ERROR)
      : client === "muon"
      ? statusFields(error, MAX_ERROR, givenReason(error))
      : statusFields(this.head.mentionsMuon ? error : withProtobufDetails(error), MAX_ERROR);
    if (this.#header.size > 0) this.#sendHeaders(plain);
    const fields = appendPairs(this.#headersSent ? [] : [...plain], status);
    // A trailer that cannot be sent must not hide the error.
    this.#finish(this.#refusal(trailer) === undefined ? withFields(fields, trailer) : fields);
  }

  /** Ends the call early: the caller gets the error, and the handler's signal is aborted. */
  stop(error: MuonError): void {
    if (this.over) return;
    this.#aborted = error;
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
      new MuonError("deadline_exceeded", `the call did not end within ${this.head.timeout} ms`, { id: ID }),
    );
  }

  writable(): void {
    this.#writer.release();
  }

  aborted(code: number | undefined, reason: string): void {
    const detail = code === ErrorCode.CANCEL ? "the caller has canceled the call" : reason;
    this.stop(
      new MuonError(code === ErrorCode.ENHANCE_YOUR_CALM ? "resource_exhausted" : "canceled", detail, {
        id: ID,
      }),
    );
  }

  #refusal(metadata: Metadata): MuonError | undefined {
    return metadataRefusal(metadata, this.#owner.context.limits.maxMetadata, "response");
  }

  /** Fails the call if the metadata cannot be sent. Returns whether the call goes on. */
  #canSend(metadata: Metadata): boolean {
    const refusal = this.#refusal(metadata);
    if (refusal !== undefined) this.stop(refusal);
    return !this.over;
  }

  #sendHeaders(forMuon: readonly HeaderField[]): void {
    if (this.#headersSent) return;
    this.#headersSent = true;
    const { client, format, gzip } = this.head;
    const fields = client === "muon" ? forMuon : format.plain;
    this.#stream.writeHeaders(withFields(gzip ? [...fields, GZIP] : fields, this.#header), false);
  }

  #finish(trailers: readonly HeaderField[]): void {
    if (this.over) return;
    this.over = true;
    const owner = this.#owner;
    this.#writer.end(trailers);
    this.#messages?.wake();
    owner.context.wheel.cancel(this);
    owner.streaming.delete(this);
    owner.finished();
  }
}
