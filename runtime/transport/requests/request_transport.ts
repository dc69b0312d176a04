/**
 * What the author of a transport over requests writes: a request in, a promise of the response out.
 *
 * @module
 */

import type { Node } from "../../model/record/record.ts";
import type { Peer } from "../../system/host.ts";

/** One message, or a stream of messages. */
export type MessageBody = Uint8Array | AsyncIterable<Uint8Array>;

/** A request to an endpoint. All of it but `body` and `signal` is JSON. */
export interface TransportRequest {
  /** Name of the service, as `greeter`. */
  readonly service: string;
  /** Name of the endpoint, as `Greeter.Hello`. */
  readonly endpoint: string;
  /** How the messages are encoded, as `application/cbor`. */
  readonly contentType: string;
  /** The call's metadata. Names are in lower case; values may have any character but control characters. */
  readonly headers: Readonly<Record<string, string>>;
  /** How long the caller waits for the response, in ms; 0: no limit. */
  readonly timeout: number;
  /** Whether the call may safely run twice. */
  readonly idempotent: boolean;
  /** The input. */
  readonly body: MessageBody;
  /** Aborted when the caller cancels the call, or its time is over. */
  readonly signal: AbortSignal;
}

/** The response to a {@link TransportRequest}. A call that fails has none: its error is thrown. */
export interface TransportResponse {
  /** Metadata that comes before the body. @default {{}} */
  readonly headers?: Readonly<Record<string, string>>;
  /** The output. A stream that fails throws the error after its last message. */
  readonly body: MessageBody;
  /** Metadata that comes after the body. Read it when the body has ended. @default {{}} */
  readonly trailers?: Readonly<Record<string, string>>;
}

/**
 * Runs a request. Each of the three members of the response is set. Throws a `MuonError` if the call fails:
 * `stringifyError` and `parseError` carry it to the caller.
 */
export type RequestHandler = (request: TransportRequest, peer?: Peer) => Promise<Required<TransportResponse>>;

/** What listens for requests. */
export interface RequestListener {
  /** Address that callers find in the node's record. */
  readonly address: string;
  /** Stops listening. The responses under way must still reach their callers. */
  close(): Promise<void> | void;
}

/** What the author of a transport over requests writes. */
export interface RequestTransport {
  /** Name of the transport: the one of its plugin. */
  readonly name: string;
  /**
   * Sends a request to a node. Throw what goes wrong: a `MuonError` reaches the caller as it is, another error as
   * `unavailable`. If the request was not sent, throw a `MuonError` with `notProcessed: true`, and muon tries another
   * node; errors of Node's sockets and of `fetch` already tell that.
   */
  send(request: TransportRequest, node: Node): Promise<TransportResponse>;
  /** Listens for requests, and gives each to `handle`. @default {services cannot use the transport, callers can} */
  listen?(handle: RequestHandler): Promise<RequestListener> | RequestListener;
  /** Whether the transport reaches a node. @default {it does if the node's record lists the transport's name} */
  speaks?(node: Node): boolean;
  /** Closes what the transport shares between its calls. */
  close?(): Promise<void> | void;
}
