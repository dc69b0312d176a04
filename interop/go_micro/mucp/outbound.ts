/**
 * Calls that this process makes as HTTP requests.
 *
 * @module
 */

import { readBody } from "../../../runtime/base/http/body.ts";
import {
  errorReason,
  isError,
  MuonError,
  textOf,
  withMetadata,
  withReason,
  withReceivedReason,
} from "../../../runtime/base/model/errors.ts";
import { neverConnected } from "../../../runtime/base/http/fetch.ts";
import { WheelTimer } from "../../../runtime/base/util/timer_wheel.ts";
import { headersRefusal, headTooLong } from "../../../runtime/transport/driver.ts";
import type { CallHandle, ReplySink, RequestHeader } from "../../../runtime/transport/transport.ts";
import { BSON_RPC } from "./bson_rpc.ts";
import { BSON_RPC_TYPE, BYTES_TYPE, JSON_TYPE, PROTOBUF_TYPE } from "./content_types.ts";
import type { RpcEnvelope } from "./envelope.ts";
import { firstEnvelopeOf } from "./envelopes.ts";
import { readError } from "./errors.ts";
import {
  ENDPOINT,
  ERROR,
  fromHeader,
  ID,
  METHOD,
  NAMESPACES,
  readTrailer,
  REASON,
  SERVICE,
  STREAM,
  TIMEOUT,
  toHeader,
  writeMetadata,
} from "./headers.ts";
import { unimplementedStream } from "./inbound.ts";

/** How the calls of a connection make their requests. */
export interface OutboundOptions {
  /** URL of the requests. */
  readonly url: string;
  /** Makes requests over HTTP/1.1 connections that stay open, one request at a time on each. */
  readonly fetch: typeof globalThis.fetch;
  /** Largest response that is accepted, in bytes. */
  readonly maxMessage: number;
  /** Most metadata that is sent with a call, in bytes. Nodes do not tell their own limit. */
  readonly maxMetadata: number;
  /** Whether calls use the envelopes of Go Micro's first generation. */
  readonly firstGeneration: boolean;
}

/** What a call needs from its connection. */
export interface OutboundHost {
  /** Where requests go, and their limits. */
  readonly options: OutboundOptions;
  /** Removes a call that is over. `unreachable` is set if nothing responds at the node's address. */
  leave(call: OutboundCall, unreachable: MuonError | undefined): void;
}

/** A call that this process makes as an HTTP request. */
export class OutboundCall extends WheelTimer implements CallHandle {
  readonly #host: OutboundHost;
  readonly #head: RequestHeader;
  readonly #sink: ReplySink;
  readonly #abort = new AbortController();
  #over = false;

  constructor(host: OutboundHost, head: RequestHeader, sink: ReplySink) {
    super();
    this.#host = host;
    this.#head = head;
    this.#sink = sink;
  }

  /**
   * Sends the request.
   *
   * @param body The input, which is copied.
   * @param ids `id`: number of the call. `stream`: an id that no other call has.
   */
  start(body: Uint8Array, ids: { readonly id: string; readonly stream: string }): void {
    void this.#run(body.slice() as Uint8Array<ArrayBuffer>, ids);
  }

  cancel(error: MuonError): void {
    this.fail(error);
  }

  /** Called when the deadline has passed. */
  fire(): void {
    this.fail(
      new MuonError("deadline_exceeded", `no answer within ${this.#head.timeout} ms`, {
        id: "muon.mucp",
        where: this.#where(),
      }),
    );
  }

  /** Ends the call with an error. This also closes its connection, because a late response could still arrive there. */
  fail(error: MuonError, unreachable = false): void {
    if (this.#over) return;
    this.#over = true;
    this.#abort.abort(error);
    this.#host.leave(this, unreachable ? error : undefined);
    this.#sink.fail(error);
  }

  async #run(
    body: Uint8Array<ArrayBuffer>,
    ids: { readonly id: string; readonly stream: string },
  ): Promise<void> {
    const { fetch, url, maxMessage, maxMetadata, firstGeneration } = this.#host.options;
    try {
      const { kind, endpoint, contentType, metadata } = this.#head;
      if (kind !== undefined && kind !== "unary") throw notProcessed(unimplementedStream(endpoint));
      const refusal = headersRefusal(metadata, { limit: maxMetadata, id: "muon.mucp", notProcessed: true });
      if (refusal !== undefined) throw refusal;
      const envelope = contentType === BSON_RPC_TYPE
        ? BSON_RPC
        : firstGeneration
        ? envelopeFor(contentType)
        : undefined;
      const response = await fetch(url, {
        method: "POST",
        headers: envelope === undefined || !firstGeneration
          ? headersOf(this.#head, ids)
          : firstHeadersOf(this.#head, { type: envelope.contentType, stream: ids.stream }),
        body: envelope === undefined
          ? body
          : envelope.writeCall({ endpoint, id: ids.id, input: body }) as Uint8Array<ArrayBuffer>,
        redirect: "manual",
        signal: this.#abort.signal,
      });
      // Only messages of a stream have this header. The call fails, which closes the connection: further messages would
      // be taken for the responses to other calls.
      const streamed = response.headers.get("x-micro-endpoint");
      if (streamed !== null && !response.headers.has(ERROR)) {
        if (streamed === toHeader(endpoint)) throw unimplementedStream(endpoint);
        throw new MuonError(
          "unavailable",
          `messages of a stream arrived instead of the response: ${streamed}`,
          {
            id: "muon.mucp",
          },
        );
      }
      const answer = await readBody(response, { limit: maxMessage, what: "answer", id: "muon.mucp" });
      if (this.#over) return;
      const error = errorOf(response, { answer, head: this.#head, where: this.#where() });
      const trailer = readTrailer(response.headers);
      if (error !== undefined) throw withMetadata(error, { trailer });
      const output = envelope === undefined ? answer : this.#takeOut(answer, envelope);
      this.#over = true;
      this.#host.leave(this, undefined);
      this.#sink.reply(output, trailer, undefined);
    } catch (thrown) {
      // An error from before the first `await` must not reach the sink before `unary` has returned.
      await undefined;
      if (this.#over) return;
      if (thrown instanceof MuonError) return this.fail(thrown.at(this.#where()));
      const unreachable = neverConnected(thrown);
      const error = new MuonError(
        "unavailable",
        `${unreachable ? "cannot connect" : "the connection broke"}: ${reasonOf(thrown)}`,
        {
          id: "muon.mucp",
          where: this.#where(),
          notProcessed: unreachable,
          cause: thrown,
        },
      );
      this.fail(error, unreachable);
    }
  }

  /** Returns the output in an envelope. The first generation has errors there, and not in headers. */
  #takeOut(answer: Uint8Array, envelope: RpcEnvelope): Uint8Array {
    const { output, error } = envelope.readAnswer(answer);
    if (error !== undefined) throw saidError(error, { head: this.#head, where: this.#where() });
    return output;
  }

  #where(): { readonly service: string; readonly endpoint: string } {
    return { service: this.#head.service, endpoint: this.#head.endpoint };
  }
}

/** @throws {MuonError} `invalid_argument` if the first generation does not read this content type. */
function envelopeFor(contentType: string): RpcEnvelope {
  const envelope = firstEnvelopeOf(contentType);
  if (envelope !== undefined) return envelope;
  throw new MuonError(
    "invalid_argument",
    `the node's record names no protocol, as of Go Micro's first generation, which does not read ${contentType}: ` +
      `call it with ${JSON_TYPE}, or with bytes that are protobuf as ${PROTOBUF_TYPE} or ${BYTES_TYPE}`,
    { id: "muon.mucp", notProcessed: true },
  );
}

function headersOf(
  head: RequestHeader,
  ids: { readonly id: string; readonly stream: string },
): Record<string, string> {
  const headers: Record<string, string> = {};
  if (head.metadata.size > 0) writeMetadata(headers, head.metadata);
  const endpoint = toHeader(head.endpoint);
  headers["content-type"] = head.contentType;
  headers.accept = head.contentType;
  headers[SERVICE] = toHeader(head.service);
  headers[ENDPOINT] = endpoint;
  headers[METHOD] = endpoint;
  headers[ID] = ids.id;
  if (head.namespaces !== undefined) headers[NAMESPACES] = head.namespaces;
  // Go Micro 4.10 to 6 sometimes lose a response if calls on one connection do not have different stream ids.
  headers[STREAM] = ids.stream;
  setTimeoutOf(head, headers);
  return headers;
}

/**
 * Returns the headers for the first generation, without those that name the call. It would take them for metadata, and
 * its handlers would pass them on with their own calls, which would confuse newer nodes.
 */
function firstHeadersOf(
  head: RequestHeader,
  { type, stream }: { readonly type: string; readonly stream: string },
): Record<string, string> {
  const headers: Record<string, string> = {};
  if (head.metadata.size > 0) writeMetadata(headers, head.metadata);
  headers["content-type"] = type;
  headers.accept = type;
  // If this is a newer node whose record has lost its protocol, the stream id keeps it from losing responses.
  headers[STREAM] = stream;
  setTimeoutOf(head, headers);
  return headers;
}

function setTimeoutOf({ timeout }: RequestHeader, headers: Record<string, string>): void {
  if (timeout > 0) headers[TIMEOUT] = `${Math.ceil(timeout)}000000`;
}

/** Returns the error in a response, or `undefined` if the call succeeded. */
function errorOf(
  response: Response,
  { answer, head, where }: {
    readonly answer: Uint8Array;
    readonly head: RequestHeader;
    readonly where: { readonly service: string; readonly endpoint: string };
  },
): MuonError | undefined {
  const { status, headers } = response;
  const options = { id: head.service, where };
  const said = headers.get(ERROR);
  if (said) return withReceivedReason(saidError(fromHeader(said), { head, where }), headers.get(REASON));
  const words = () => new TextDecoder().decode(answer.subarray(0, 2_000)).trim();
  if (status === 431) return headTooLong({ id: "muon.mucp" }).at(where);
  if (status !== 200) {
    const error = readError(words() || `HTTP ${status}`, { id: "muon.mucp", where });
    // muon's host responds like this during a drain, before any handler runs.
    if (status === 503) {
      const stops = error.id === "muon.host";
      const refusal = new MuonError("unavailable", error.detail, {
        id: error.id,
        where,
        notProcessed: stops,
      });
      return withReason(refusal, stops ? "stopping" : undefined);
    }
    const text = `the node does not speak mucp: it responded with HTTP ${status}: ${error.detail}`;
    if (status === 404) {
      return new MuonError("unimplemented", text, { id: "muon.mucp", where, code: 404, notProcessed: true });
    }
    return new MuonError("unavailable", text, { id: "muon.mucp", where });
  }
  const type = headers.get("content-type") ?? "";
  // This is how Go Micro refuses a content type, without an error header.
  if (type.startsWith("text/plain") && head.contentType !== "text/plain") {
    return new MuonError("invalid_argument", words(), { ...options, notProcessed: true });
  }
  return undefined;
}

/** Converts the error text of a node. `EOS` is the end of a stream. */
function saidError(
  said: string,
  { head, where }: {
    readonly head: RequestHeader;
    readonly where: { readonly service: string; readonly endpoint: string };
  },
): MuonError {
  return said === "EOS"
    ? unimplementedStream(head.endpoint).at(where)
    : readError(said, { id: head.service, where, answered: true });
}

function notProcessed(error: MuonError): MuonError {
  return withReason(
    new MuonError(error.status, error.detail, { id: error.id, notProcessed: true }),
    errorReason(error),
  );
}

function reasonOf(thrown: unknown): string {
  if (!isError(thrown)) return textOf(thrown);
  // Node's fetch throws "fetch failed", with the reason as its cause.
  return isError(thrown.cause) ? reasonOf(thrown.cause) : thrown.message || thrown.name;
}
