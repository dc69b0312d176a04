/**
 * Calls that arrive as HTTP requests.
 *
 * @module
 */

import { concat, utf8 } from "../../base/util/bytes.ts";
import { traceIdOf, TRACEPARENT } from "../../base/model/trace.ts";
import type { Clock, Timer } from "../../base/system/clock.ts";
import { gzip } from "../../base/util/compression.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { BareAnswer, BareRequest, Peer } from "../../base/http/host.ts";
import { Metadata } from "../../base/model/metadata.ts";
import type { UploadSource } from "../upload.ts";
import { headersRefusal } from "../internal/metadata_limit.ts";
import { rejected } from "../../base/util/lazy_promise.ts";
import type { CallWatcher, IncomingCall, RequestHeader } from "../transport.ts";
import { decodeBase64, EnvelopeReader, EnvelopeWriter } from "./envelope.ts";
import { withProtobufDetails } from "../internal/protobuf_details.ts";
import { errorJson, httpStatus, httpStatusOf } from "./errors.ts";
import { envelopedType, type MediaType } from "./media_type.ts";
import type { AnswerForm } from "./response_form.ts";
import { errorResponse, type HeaderRecord, responseHeaders, withCookies } from "./responses.ts";
import { CONNECT_STREAM, GRPC_WEB } from "./stream_protocol.ts";
import { withCacheHeaders } from "./vary.ts";

const JSON_TYPE = "application/json";
const NO_VALUE = utf8("{}");
/** Interval of heartbeats on a silent text stream, in ms. Proxies close silent connections after 30 to 100 s. */
const HEARTBEAT = 15_000;
/** Smallest output that is compressed, in bytes. */
const MIN_COMPRESSED = 1_024;

/** Options of {@link HttpCall}. */
export interface HttpCallOptions {
  /** Clock for timeouts. */
  readonly clock: Clock;
  /** The HTTP request. */
  readonly request: BareRequest;
  /** The caller. */
  readonly peer: Peer;
  /** What the caller sent before the input. */
  readonly head: RequestHeader;
  /** Timeout of the caller, in ms; `undefined` if it set none. */
  readonly timeout: number | undefined;
  /** When the request arrived, in ms on the steady clock. */
  readonly arrived: number;
  /** Content type of the request. */
  readonly type: MediaType;
  /** Whether the request uses gzip. Only then does the response. @default {false} */
  readonly gzip?: boolean;
  /** Whether the call comes from outside of the mesh. @default {false} */
  readonly isPublic?: boolean;
  /** Whether every caller that reads a single value gets it in the same form. @default {false} */
  readonly hasOneForm?: boolean;
  /** Whether middleware sees the response, and may still set `Cache-Control`. @default {false} */
  readonly hasMiddleware?: boolean | undefined;
  /** Which responses the caller can read. */
  readonly form: AnswerForm;
  /** Writes an error in Connect's format. @default {errorJson} */
  readonly connectError?: (error: MuonError) => string;
  /** Largest message that is accepted, in bytes. */
  readonly maxMessage: number;
  /** Most metadata in a response, in bytes. */
  readonly maxMetadata: number;
  /** How many bytes may wait to be sent before the handler has to wait. */
  readonly window: number;
  /** Headers that every response gets. */
  readonly headers: HeaderRecord | undefined;
  /** Called when the call is over. */
  readonly finished: () => void;
  /** Called when the call ends before the handler got it. */
  readonly refused: (call: HttpCall, error: MuonError) => void;
  /** The calls whose response is an open stream. */
  readonly streams: Set<HttpCall>;
}

/** How a call has failed. */
export interface Failure {
  /** The error. */
  readonly error: MuonError;
  /** The trailers that the handler has set. */
  readonly trailer: Metadata;
}

/** A call that arrived as an HTTP request. {@link HttpCall.answer} is its response. */
export class HttpCall implements IncomingCall {
  readonly ownContext = true;
  readonly head: RequestHeader;
  readonly peer: Peer;
  readonly arrived: number;
  watcher: CallWatcher | undefined = undefined;
  /** The call with which a gateway has passed this call on. */
  forwarded: { readonly traceparent?: string | undefined } | undefined = undefined;
  readonly hidesUnknownErrors = true;
  deadline: number | undefined;
  /** If this is set, {@link HttpCall.body} encodes it on demand. */
  fields: object | undefined = undefined;
  #body: Uint8Array | undefined;
  /** The body of the request, if the method takes it as a stream. */
  upload: UploadSource | undefined = undefined;
  /** Whether the handler got the call. */
  handed = false;
  marshal: IncomingCall["marshal"] = undefined;
  /** Decides what the caller learns of a failure, in place of the server's rule for public calls. */
  shown: ((failure: Failure, head: RequestHeader) => Failure) | undefined = undefined;
  readonly #options: HttpCallOptions;
  #answer: BareAnswer | undefined;
  #asked: PromiseWithResolvers<BareAnswer> | undefined;
  #watched = false;
  readonly #timer: Timer | undefined;
  #over = false;
  /** Headers that the handler set. */
  #header = Metadata.EMPTY;
  #writer: EnvelopeWriter | undefined;
  #heartbeat: Timer | undefined;
  /** Whether anything was sent since the last heartbeat. */
  #sent = false;
  #reader: EnvelopeReader | undefined;
  #controller: AbortController | undefined;
  /** The error, if the call ended early. */
  #aborted: MuonError | undefined;
  readonly #gone = () =>
    this.#abort(new MuonError("canceled", "the caller has disconnected", { id: "muon.http" }));

  constructor(options: HttpCallOptions) {
    const { clock, timeout, arrived } = options;
    this.#options = options;
    this.head = options.head;
    this.peer = options.peer;
    this.arrived = arrived;
    if (timeout !== undefined) {
      this.deadline = arrived + timeout;
      this.#timer = clock.after(Math.min(timeout, 2 ** 31 - 1), () => this.#late(timeout));
    }
  }

  get body(): Uint8Array | undefined {
    return this.#body ??= this.fields && utf8(JSON.stringify(this.fields));
  }

  set body(bytes: Uint8Array | undefined) {
    this.#body = bytes;
  }

  /** The response, or a promise of it that never rejects. */
  get answer(): Promise<BareAnswer> | BareAnswer {
    return this.#answer ?? (this.#asked ??= Promise.withResolvers()).promise;
  }

  #respond(answer: BareAnswer): void {
    const { request, hasOneForm = false, hasMiddleware } = this.#options;
    this.#answer = withCacheHeaders(withCookies(answer, this.#header), request.method, {
      hasOneFormat: hasOneForm && !this.begun,
      hasMiddleware,
    });
    this.#asked?.resolve(this.#answer);
  }

  /**
   * Clients of Connect and gRPC-Web also put a single input into an envelope. muon's clients use envelopes only if the
   * input is a stream.
   */
  get alwaysStream(): boolean {
    const { type, form } = this.#options;
    return type.protocol !== undefined && form.plain === undefined;
  }

  get unaryAsStream(): boolean {
    return this.#options.type.protocol === GRPC_WEB;
  }

  get over(): boolean {
    return this.#over;
  }

  /** Whether the headers of a stream were sent. */
  get begun(): boolean {
    return this.#writer !== undefined;
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.#aborted !== undefined) this.#controller.abort(this.#aborted);
      else this.#watch();
    }
    return this.#controller.signal;
  }

  /** Starts to watch for a disconnect of the caller. Only streams and users of the signal need this. */
  #watch(): void {
    if (this.#over || this.#watched) return;
    const { signal } = this.#options.request;
    if (signal.aborted) return this.#gone();
    this.#watched = true;
    signal.addEventListener("abort", this.#gone, { once: true });
  }

  get messages(): AsyncIterable<Uint8Array> {
    return this.#messages();
  }

  header(metadata: Metadata): void {
    if (this.#over) return;
    const isLate = this.#writer !== undefined && metadata !== this.#header;
    if (!this.#refuses(isLate ? lateHeaders(this.head) : this.#sizeError(metadata))) this.#header = metadata;
  }

  reply(body: Uint8Array, trailer: Metadata = Metadata.EMPTY): void {
    const { empty, noContent = false } = this.#options.form;
    const none = body.length === 0 && !empty && !noContent && this.head.contentType === JSON_TYPE;
    this.#reply(none ? NO_VALUE : body, trailer);
  }

  replyText(body: string, trailer: Metadata = Metadata.EMPTY): void {
    this.#reply(body, trailer);
  }

  #reply(body: Uint8Array | string, trailer: Metadata): void {
    if (this.#over) return;
    if (this.#writer !== undefined) {
      throw new TypeError("A call that was answered with send() is ended with end() or fail()");
    }
    if (this.#refuses(this.#trailerError(trailer))) return;
    const { form: { plain, stream }, gzip: compresses } = this.#options;
    if (plain === undefined && stream!.protocol === undefined) {
      void this.send(bytesOf(body));
      return this.end(trailer);
    }
    this.#leave();
    if (!compresses || body.length < MIN_COMPRESSED) return this.#respond(this.#single(body, trailer, false));
    gzip(bytesOf(body)).then(
      (compressed) => this.#respond(this.#single(compressed, trailer, true)),
      () => this.#respond(this.#single(body, trailer, false)),
    );
  }

  /** Returns the response with a single value. */
  #single(body: Uint8Array | string, trailer: Metadata, compressed: boolean): BareAnswer {
    const { form: { plain, stream, noContent }, headers } = this.#options;
    if (plain === undefined) {
      const parts = [
        stream!.item(bytesOf(body), compressed),
        stream!.end({ error: undefined, trailer }, errorJson),
      ];
      return { status: 200, headers: this.#streamHeaders(), body: concat(parts) };
    }
    const parts = { headers, header: this.#header, trailer };
    if (noContent && body.length === 0) {
      return { status: 204, headers: responseHeaders({}, parts), body: null };
    }
    const format = compressed ? { ...plain, "content-encoding": "gzip" } : plain;
    return { status: 200, headers: responseHeaders(format, parts), body };
  }

  begin(header: Metadata = this.#header): void {
    const { eager, heartbeat } = this.#options.form.stream ?? {};
    if (heartbeat === undefined || this.begun) return;
    this.header(header);
    if (this.#over) return;
    if (eager) this.#open();
    else this.#beat(heartbeat);
  }

  /** Begins a text stream with its first heartbeat, unless the handler has responded by then. */
  keepAlive(): void {
    const heartbeat = this.#options.form.stream?.heartbeat;
    if (heartbeat !== undefined && !this.#over) this.#beat(heartbeat);
  }

  send(body: Uint8Array): Promise<void> | undefined {
    if (this.#over) return rejected(this.#aborted ?? overAlready());
    if (!this.#begin()) return rejected(this.#aborted!);
    const stream = this.#options.form.stream!;
    const writer = this.#writer!;
    this.#sent = true;
    return this.#options.gzip && body.length >= MIN_COMPRESSED && stream.protocol !== undefined
      ? gzip(body).then((compressed) => writer.writeBare(stream.item(compressed, true)))
      : writer.writeBare(stream.item(body, false));
  }

  end(trailer: Metadata = Metadata.EMPTY): void {
    if (this.#over || !this.#begin() || this.#refuses(this.#trailerError(trailer))) return;
    this.#close(undefined, trailer);
  }

  /**
   * A traced call of another service stays below its caller's span, because on the edge it can arrive in the caller's
   * async context.
   */
  get joinsRequestSpan(): boolean {
    return this.#options.isPublic === true || !this.head.metadata.has(TRACEPARENT);
  }

  fail(error: MuonError, trailer: Metadata = Metadata.EMPTY): void {
    if (this.#over) return;
    if (this.shown !== undefined) ({ error, trailer } = this.shown({ error, trailer }, this.head));
    // gRPC-Web's libraries name themselves in this header. muon's clients do not, and read JSON.
    if (this.#options.type.protocol === GRPC_WEB && this.head.metadata.has("x-user-agent")) {
      error = withProtobufDetails(error);
    }
    // A trailer that cannot be sent must not hide the error.
    if (this.#trailerError(trailer) !== undefined) trailer = Metadata.EMPTY;
    if (this.#writer !== undefined) return this.#close(error, trailer);
    // An endpoint that does not allow GET refuses the call with `unimplemented`. HTTP's status for this is 405.
    const wrongMethod = this.head.idempotentOnly === true && error.notProcessed && error.code === 501;
    this.refuse(error, wrongMethod ? 405 : undefined, trailer);
  }

  /** Ends the call with an error and an HTTP status; `undefined`: the usual status for the error. */
  refuse(error: MuonError, status: number | undefined, trailer: Metadata = Metadata.EMPTY): void {
    if (this.#over) return;
    const { form } = this.#options;
    const headers = this.#failureHeaders(status ?? httpStatusOf(error));
    const response = errorResponse(error, {
      form,
      status,
      headers,
      header: this.#header,
      trailer,
      connectError: this.#options.connectError,
    });
    this.#leave();
    this.#respond(response);
  }

  /** Returns the headers of a response with an error. From 500 up, they have the id that `muon trace` takes. */
  #failureHeaders(status: number): HeaderRecord | undefined {
    const { headers } = this.#options;
    if (status < 500) return headers;
    const trace = (this.watcher as { readonly traceId?: string } | undefined)?.traceId ??
      traceIdOf(this.forwarded?.traceparent);
    return trace === undefined ? headers : { ...headers, "muon-trace-id": trace };
  }

  /** Callers do not tell their limit for metadata, so the one of this process applies. */
  #sizeError(metadata: Metadata): MuonError | undefined {
    return headersRefusal(metadata, { limit: this.#options.maxMetadata, id: "muon.http" });
  }

  /** The headers count too: a unary response has both in its HTTP headers. */
  #trailerError(trailer: Metadata): MuonError | undefined {
    if (trailer.size === 0) return undefined;
    return this.#options.type.protocol?.trailerError?.(trailer) ??
      this.#sizeError(this.#header.with(trailer));
  }

  /** Fails the call if there is an error. */
  #refuses(error: MuonError | undefined): boolean {
    if (error === undefined) return false;
    this.watcher?.ended(error.status, error.detail);
    this.fail(error);
    return true;
  }

  /** Yields the messages of the input; a single value is a stream of one. */
  async *#messages(): AsyncGenerator<Uint8Array, void> {
    const { request, type: { protocol, base64 }, maxMessage, gzip = false } = this.#options;
    if (protocol === undefined) {
      if (this.body !== undefined) yield this.body;
      return;
    }
    if (request.body !== null && !this.#over) {
      const options = { maxMessage, what: "input", endFlag: protocol.endFlag, gzip } as const;
      const reader = this.#reader = new EnvelopeReader(
        base64 ? decodeBase64(request.body) : request.body,
        options,
      );
      try {
        for (let item = await reader.next(); item?.end === false; item = await reader.next()) yield item.body;
      } catch (error) {
        if (!(error instanceof MuonError)) this.#gone();
        throw this.#aborted ?? error;
      }
    }
    // The handler must not take an input that was cut off for a complete one.
    if (this.#aborted !== undefined) throw this.#aborted;
  }

  /** Begins to respond with a stream. Returns false if the caller does not accept one, or has disconnected. */
  #begin(): boolean {
    // muon's timeout ends with the first message. That of Connect's streams and gRPC-Web is for the whole call.
    if (this.deadline !== undefined && !this.alwaysStream) {
      this.deadline = undefined;
      this.#timer?.cancel();
    }
    if (this.#writer !== undefined) return true;
    if (this.#options.form.stream !== undefined) return this.#open();
    const error = needsEnvelopes(this.head);
    this.refuse(error, 415);
    this.#abort(error);
    return false;
  }

  /** Sends the headers of a stream. Returns false if the caller has disconnected. */
  #open(): boolean {
    const { form, window, streams } = this.#options;
    const { eager, heartbeat } = form.stream!;
    this.#writer = new EnvelopeWriter({ window, gone: this.#gone });
    streams.add(this);
    // A response body that waits for its next message does not notice a disconnect.
    this.#watch();
    if (this.#over) return false;
    if (heartbeat !== undefined) {
      if (eager) this.#writer.writeBare(heartbeat);
      this.#beat(heartbeat);
    }
    this.#respond({ status: 200, headers: this.#streamHeaders(), body: this.#writer.readable });
    return true;
  }

  #streamHeaders(): HeaderRecord {
    const { form, headers, gzip } = this.#options;
    const { protocol, headers: format } = form.stream!;
    const encoding = gzip && protocol !== undefined ? { [protocol.encodingHeader]: "gzip" } : {};
    return responseHeaders({ ...format, ...encoding }, { headers, header: this.#header });
  }

  /** Sends heartbeats while the stream is silent. The first one also sends the headers, if they were not sent yet. */
  #beat(heartbeat: Uint8Array): void {
    this.#heartbeat?.cancel();
    this.#heartbeat = this.#options.clock.after(HEARTBEAT, () => {
      if (this.#over) return;
      if (this.#writer === undefined && !this.#open()) return;
      if (!this.#sent) this.#writer!.writeBare(heartbeat);
      this.#sent = false;
      this.#beat(heartbeat);
    });
  }

  /** Ends a response that is a stream. */
  #close(error: MuonError | undefined, trailer: Metadata): void {
    const { form, connectError = errorJson } = this.#options;
    const { stream, errorText = stream!.protocol === undefined ? errorJson : connectError } = form;
    if (error !== undefined && stream!.cutsOff) this.#writer!.break(error);
    this.#writer!.writeBare(stream!.end({ error, trailer }, errorText));
    this.#writer!.close();
    this.#leave();
  }

  #late(timeout: number): void {
    this.stop(
      new MuonError("deadline_exceeded", `not answered within ${timeout} ms`, {
        id: "muon.http",
      }),
    );
  }

  /** Ends the call early: the caller gets the error, and the handler's signal is aborted. */
  stop(error: MuonError): void {
    this.#endEarly(error);
    this.fail(error);
    this.#abort(error);
  }

  /** Reports that the call ended before it had a response, or before the handler got it. */
  #endEarly(error: MuonError): void {
    if (this.#over) return;
    if (this.handed) this.watcher?.ended(error.status, error.detail);
    else this.#options.refused(this, error);
  }

  /** Aborts the handler's signal, and ends the call if it is not over. */
  #abort(error: MuonError): void {
    if (this.#aborted !== undefined) return;
    this.#aborted = error;
    this.#endEarly(error);
    if (!this.#over) {
      // Close without an error: nobody would read it, and Deno's server would write it to stderr.
      this.#writer?.close();
      this.#leave();
      // Nobody reads this response, but the host needs one.
      this.#respond({ status: httpStatus(error.status), headers: {}, body: null });
    }
    this.#controller?.abort(error);
  }

  #leave(): void {
    this.#over = true;
    this.#timer?.cancel();
    this.#heartbeat?.cancel();
    const { request, type, finished, streams } = this.#options;
    if (this.#writer !== undefined) streams.delete(this);
    if (this.#watched) request.signal.removeEventListener("abort", this.#gone);
    // Cancel the rest of the body: unread data would block the connection's next request.
    if (type.protocol !== undefined) {
      if (this.#reader !== undefined) this.#reader.cancel();
      else request.body?.cancel().catch(() => {});
    }
    finished();
  }
}

function bytesOf(body: Uint8Array | string): Uint8Array {
  return typeof body === "string" ? utf8(body) : body;
}

function needsEnvelopes({ endpoint, contentType }: RequestHeader): MuonError {
  const streamed = envelopedType(contentType, CONNECT_STREAM) ?? "the content type of a stream";
  return new MuonError(
    "invalid_argument",
    `${endpoint} returns a stream, which "${contentType}" cannot carry: name ${streamed} in "accept", or send the input in an envelope`,
    { id: "muon.http" },
  );
}

function lateHeaders({ endpoint }: RequestHeader): MuonError {
  const detail =
    `${endpoint} set headers after its text stream had begun: call setHeader before the first await`;
  return new MuonError("internal", detail, { id: "muon.http" });
}

function overAlready(): MuonError {
  return new MuonError("canceled", "the call is over", { id: "muon.http" });
}
