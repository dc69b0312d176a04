/**
 * Calls with a stream of inputs or outputs, as HTTP requests.
 *
 * @module
 */

import { abortError } from "../muon_v1/errors.ts";
import { readBody } from "../../base/http/body.ts";
import { EMPTY } from "../../base/util/bytes.ts";
import { MuonError, withMetadata } from "../../base/model/errors.ts";
import { gzip } from "../../base/util/compression.ts";
import { Metadata } from "../../base/model/metadata.ts";
import { LazyPromise, rejected } from "../../base/util/lazy_promise.ts";
import type { ClientStream } from "../transport.ts";
import { COMPRESSED, EnvelopeReader, EnvelopeWriter, NOTHING } from "./envelope.ts";
import { answerMetadata, isGzip } from "./headers.ts";
import { Outbound } from "./outbound.ts";
import { envelopeHeaders, hasOneOutput } from "./request.ts";
import { endOfTrailers, readEnd } from "./stream_end.ts";
import { GRPC_WEB, type StreamEnd } from "./stream_protocol.ts";

/** A call with a stream of inputs, of outputs, or both. */
export class HttpStream extends Outbound implements ClientStream {
  readonly #header = new LazyPromise<Metadata>();
  readonly #trailer = new LazyPromise<Metadata>();
  readonly #isStreamingPromise = new LazyPromise<boolean>();
  readonly #responseMessages = new LazyPromise<ResponseMessages>();
  #writer: EnvelopeWriter | undefined;
  #isInputEnded = false;
  /** Headers of the response, once they have arrived. */
  #responseHeader: Metadata | undefined;
  /**
   * The outcome of the call according to the response headers. It is used if the body has no final envelope. If it is
   * `undefined`, the body must have a final envelope.
   */
  #endInHeaders: StreamEnd | undefined;
  /** How many messages have arrived. */
  #messageCount = 0;
  /** The first message, until it is read. */
  #firstMessage: ReturnType<ResponseMessages["next"]> | undefined;
  #error: MuonError | undefined;
  #signal: AbortSignal | undefined;
  readonly #onAbort = () =>
    this.cancel(abortError(this.#signal!.reason, "muon.http").at(this.connection.where(this.head)));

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

  /** Sends the request. The signal cancels the call. */
  start(signal: AbortSignal | undefined): void {
    const { head, connection } = this;
    if (signal?.aborted) return this.stop(abortError(signal.reason, "muon.http").at(connection.where(head)));
    this.#signal = signal;
    signal?.addEventListener("abort", this.#onAbort, { once: true });
    this.setTimer();
    const writer = this.#writer = new EnvelopeWriter({ window: connection.limits.window, gone: () => {} });
    // Send an empty envelope first, because Node's fetch sends the headers only with the first bytes of the body.
    if (connection.isMuon) writer.write(EMPTY, NOTHING);
    void this.#run(writer);
  }

  /**
   * Takes over the response of a unary call, when that response turns out to be in envelopes. Resolves when the first
   * envelope has arrived.
   */
  answered(response: Response): Promise<void> {
    return this.#beginResponse(response, true);
  }

  send(body: Uint8Array): Promise<void> | undefined {
    if (this.#error !== undefined) return rejected(this.#error);
    if (this.over) return rejected(callOverError(this));
    if (this.#isInputEnded || this.#writer === undefined) {
      throw new TypeError("A call's input has ended: nothing more can be sent");
    }
    const refusal = this.connection.refusedSize(body.length);
    if (refusal === undefined) {
      const writer = this.#writer;
      if (this.head.compression === undefined) return writer.write(body);
      return gzip(body).then((compressed) => writer.write(compressed, COMPRESSED));
    }
    this.stop(refusal.at(this.connection.where(this.head)));
    return rejected(this.#error);
  }

  /** Ends the input. A trailer is ignored, because Connect cannot carry a client's trailer, and handlers never see one. */
  end(): void {
    if (this.#isInputEnded || this.over) return;
    this.#isInputEnded = true;
    // Send muon's servers an explicit final envelope too, because Deno's server does not notice the end of a request
    // body after it has begun to respond.
    if (this.connection.isMuon) this.#writer?.write(EMPTY, this.connection.protocol.endFlag);
    this.#writer?.close();
  }

  override cancel(
    error: MuonError = new MuonError("canceled", "canceled by the caller", {
      id: "muon.http",
      where: this.connection.where(this.head),
    }),
  ): void {
    super.cancel(error);
  }

  stop(error: MuonError): void {
    this.#fail(error);
    this.abort.abort(error);
  }

  async #run(writer: EnvelopeWriter): Promise<void> {
    try {
      const request = { headers: envelopeHeaders(this.head, this.connection), body: writer.readable };
      const response = await this.connection.send(this.head, request, this.abort.signal);
      const format = await this.formOf(response);
      if (this.over) return;
      await this.#beginResponse(response, format === "enveloped");
    } catch (thrown) {
      if (!this.over) this.stop(this.errorOf(thrown));
    }
  }

  async #beginResponse(response: Response, enveloped: boolean): Promise<void> {
    const { connection, head } = this;
    const { protocol, limits: { maxMessage } } = connection;
    const { headers } = response;
    const { header, trailer } = answerMetadata(headers);
    this.#header.resolve(this.#responseHeader = header);
    let responseMessages: ResponseMessages;
    if (enveloped) {
      const usesGzip = isGzip(headers.get(protocol.encodingHeader), "output");
      const body = response.body ?? new Blob().stream();
      responseMessages = new EnvelopeReader(body, {
        maxMessage,
        what: "output",
        endFlag: protocol.endFlag,
        gzip: usesGzip,
      });
      if (protocol === GRPC_WEB) {
        this.#endInHeaders = endOfTrailers([...headers].flat(), connection.where(head));
      }
    } else {
      responseMessages = new SingleMessageReader(response, maxMessage);
      this.#endInHeaders = { error: undefined, trailer };
    }
    // Wait for the first message before stopping the timer, because servers may send their headers early. An error is
    // ignored here, because the reader gets it later.
    await (this.#firstMessage = responseMessages.next()).catch(() => {});
    this.timer?.cancel();
    this.#responseMessages.resolve(responseMessages);
    this.#isStreamingPromise.resolve(enveloped && !hasOneOutput(head, connection));
  }

  async *#messages(): AsyncGenerator<Uint8Array, void> {
    let isDone = false;
    try {
      const responseMessages = await this.#responseMessages.promise;
      for (;;) {
        const item = await this.#readNextMessage(responseMessages);
        if (item === undefined) {
          isDone = true;
          return;
        }
        yield item;
      }
    } catch (thrown) {
      isDone = true;
      throw thrown;
    } finally {
      // Cancel the call if the reader has left its loop early.
      if (!isDone) this.cancel();
    }
  }

  /** Returns the next message, or `undefined` after the last one. */
  async #readNextMessage(responseMessages: ResponseMessages): Promise<Uint8Array | undefined> {
    if (this.#error !== undefined) throw this.#error;
    try {
      const item = await (this.#firstMessage ?? responseMessages.next());
      this.#firstMessage = undefined;
      if (this.#error !== undefined) throw this.#error;
      if (item?.end === false) {
        if (++this.#messageCount > 1 && hasOneOutput(this.head, this.connection)) {
          throw wrongOutputCountError("several");
        }
        return item.body;
      }
      // Read to the end of the body, because only then can the connection serve the next request.
      if (item !== undefined) responseMessages.next().catch(() => {});
      this.#handleStreamEnd(item?.body);
      if (this.#error !== undefined) throw this.#error;
      return undefined;
    } catch (thrown) {
      if (this.#error === undefined) this.stop(this.errorOf(thrown));
      throw this.#error;
    }
  }

  /**
   * Ends the call with the outcome that the server has sent. `finalEnvelope` is the content of the final envelope, if
   * the body has one.
   */
  #handleStreamEnd(finalEnvelope: Uint8Array | undefined): void {
    const { connection, head } = this;
    const { protocol } = connection;
    // gRPC-Web has the status in its headers only if the body is empty.
    const inHeaders = protocol === GRPC_WEB && this.#messageCount > 0 ? undefined : this.#endInHeaders;
    const streamEnd = finalEnvelope === undefined
      ? inHeaders
      : readEnd(protocol, finalEnvelope, connection.where(head));
    // The body is whole, so the server has broken the protocol. A body that breaks off is `unavailable`.
    if (streamEnd === undefined) {
      throw new MuonError("internal", "the server has ended its response without a status", {
        id: "muon.http",
      });
    }
    const { error, trailer } = streamEnd;
    if (error !== undefined) {
      connection.failed(error);
      return this.#fail(withMetadata(error, { trailer }));
    }
    if (this.#messageCount === 0 && hasOneOutput(head, connection)) throw wrongOutputCountError("none");
    this.#finish(trailer);
  }

  #finish(trailer: Metadata): void {
    if (this.over) return;
    this.#trailer.resolve(trailer);
    this.#cleanUp();
    this.#writer?.close();
  }

  #fail(failure: MuonError): void {
    if (this.over) return;
    const error = this.#error = withMetadata(failure, { header: this.#responseHeader });
    this.#header.reject(error);
    this.#isStreamingPromise.reject(error);
    this.#trailer.reject(error);
    this.#responseMessages.reject(error);
    this.#cleanUp();
    this.#writer?.break(error);
  }

  #cleanUp(): void {
    this.#signal?.removeEventListener("abort", this.#onAbort);
    super.leave();
  }
}

/** Source of the messages of a response. */
interface ResponseMessages {
  /** Returns the next message, or `undefined` if there is none. */
  next(): Promise<{ readonly body: Uint8Array; readonly end: boolean } | undefined>;
}

/** Reads a response whose whole body is a single message. */
class SingleMessageReader implements ResponseMessages {
  readonly #limit: number;
  #response: Response | undefined;

  constructor(response: Response, limit: number) {
    this.#response = response;
    this.#limit = limit;
  }

  async next() {
    const response = this.#response;
    if (response === undefined) return undefined;
    this.#response = undefined;
    return {
      body: await readBody(response, { limit: this.#limit, what: "output", id: "muon.http" }),
      end: false,
    };
  }
}

/**
 * Returns the error for a call that should have one output, but has none or several. gRPC and Connect specify
 * `unimplemented` for this.
 */
function wrongOutputCountError(outputCount: "none" | "several"): MuonError {
  return new MuonError(
    "unimplemented",
    `expected one output, and the server sent ${outputCount}: to read a stream, call with a definition that declares the endpoint's kind`,
    { id: "muon.http" },
  );
}

function callOverError(call: HttpStream): MuonError {
  return new MuonError("canceled", `the call of ${call.head.endpoint} is over: it was answered`, {
    id: "muon.http",
  });
}
