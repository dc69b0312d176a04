/**
 * Calls with one input, as HTTP requests.
 *
 * @module
 */

import { readBody } from "../../base/http/body.ts";
import type { MuonError, ResponseMetadata } from "../../base/model/errors.ts";
import { Metadata } from "../../base/model/metadata.ts";
import type { CallHandle, ReplySink, RequestHeader } from "../transport.ts";
import { ERROR_BODY } from "./errors.ts";
import { accepts, answerMetadata } from "./headers.ts";
import { envelopedType } from "./media_type.ts";
import { Outbound, type OutboundHost } from "./outbound.ts";
import { HttpStream } from "./outbound_stream.ts";
import { hasOneOutput, singleRequest } from "./request.ts";
import { GRPC_WEB } from "./stream_protocol.ts";

/** A call with one input. */
export class UnaryCall extends Outbound implements CallHandle {
  readonly #sink: ReplySink;

  constructor(
    connection: OutboundHost,
    { head, sink }: { readonly head: RequestHeader; readonly sink: ReplySink },
  ) {
    super(connection, head);
    this.#sink = sink;
  }

  start(body: Uint8Array): void {
    this.setTimer();
    void this.#run(body);
  }

  stop(error: MuonError): void {
    if (this.over) return;
    this.leave();
    this.abort.abort(error);
    this.#sink.fail(error);
  }

  async #run(body: Uint8Array): Promise<void> {
    try {
      const response = await this.#postRequest(body);
      if (await this.formOf(response) === "enveloped") {
        const stream = new HttpStream(this.connection, this.head, this.abort);
        await stream.answered(response);
        if (this.over) return;
        return hasOneOutput(this.head, this.connection)
          ? await this.#readSingleOutput(stream)
          : this.#continueAsStream(stream);
      }
      const { limits } = this.connection;
      const output = await readBody(response, { limit: limits.maxMessage, what: "output", id: "muon.http" });
      this.#deliverReply(output, answerMetadata(response.headers));
    } catch (thrown) {
      if (!this.over) this.stop(this.errorOf(thrown));
    }
  }

  /**
   * Sends the request. Connect servers expect the input of a streaming endpoint in an envelope, even if it is a single
   * value. They refuse other inputs with HTTP 415, without reading them. The request is then sent again with an
   * envelope, so that callers need not know which endpoints stream.
   */
  async #postRequest(body: Uint8Array): Promise<Response> {
    const { connection, head } = this;
    const streamContentType = envelopedType(head.contentType, connection.protocol);
    const isStream = streamContentType !== undefined && head.kind !== undefined && head.kind !== "unary";
    const isEnveloped = connection.protocol === GRPC_WEB || (isStream && !connection.isMuon);
    const response = await this.#send(body, isEnveloped);
    if (response.status !== 415 || connection.isMuon || isEnveloped || head.kind !== undefined) {
      return response;
    }
    const acceptedTypes = response.headers.get("accept-post") ?? streamContentType ?? null;
    if (!accepts(acceptedTypes, streamContentType) || this.over) return response;
    await readBody(response, ERROR_BODY);
    return await this.#send(body, true);
  }

  async #send(input: Uint8Array, isEnveloped: boolean): Promise<Response> {
    const { connection, head } = this;
    const request = await singleRequest(head, { input, enveloped: isEnveloped, server: connection });
    return await connection.send(head, request, this.abort.signal);
  }

  /** Reads a single value that comes in an envelope. */
  async #readSingleOutput(stream: HttpStream): Promise<void> {
    const [output] = await Array.fromAsync(stream.messages);
    this.#deliverReply(output!, { header: await stream.header, trailer: await stream.trailer });
  }

  #deliverReply(output: Uint8Array, { header, trailer }: ResponseMetadata): void {
    if (this.over) return;
    this.leave();
    this.#sink.header = header;
    this.#sink.reply(output, trailer, undefined);
  }

  /** Continues the call as a streaming call, because the response is a stream. */
  #continueAsStream(call: HttpStream): void {
    this.over = true;
    this.timer?.cancel();
    this.connection.replace(this, call);
    this.#sink.reply(undefined, Metadata.EMPTY, call);
  }
}
