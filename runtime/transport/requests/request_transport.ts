/**
 * The interfaces that the author of a request-based transport implements. Such a transport takes a request and returns
 * a promise of the response.
 *
 * @module
 */

import type { Node } from "../../base/model/record/record.ts";
import type { Peer } from "../../base/http/host.ts";

/** One message, or a stream of messages. */
export type MessageBody = Uint8Array | AsyncIterable<Uint8Array>;

/** A request to an endpoint. All its members except `body` and `signal` can be serialized as JSON. */
export interface TransportRequest {
  /** Name of the service, such as `greeter`. */
  readonly service: string;
  /** Name of the endpoint, such as `Greeter.Hello`. */
  readonly endpoint: string;
  /** How the messages are encoded, such as `application/cbor`. */
  readonly contentType: string;
  /** The call's metadata. Names are in lower case. Values may contain any character except control characters. */
  readonly headers: Readonly<Record<string, string>>;
  /** How long the caller waits for the response, in ms; 0: no limit. */
  readonly timeout: number;
  /** Whether the call may safely run twice. */
  readonly idempotent: boolean;
  /** The input. */
  readonly body: MessageBody;
  /** Aborted when the caller cancels the call, or the call times out. */
  readonly signal: AbortSignal;
}

/** The response to a {@link TransportRequest}. A call that fails has no response: its error is thrown instead. */
export interface TransportResponse {
  /** Metadata that comes before the body. @default {{}} */
  readonly headers?: Readonly<Record<string, string>>;
  /** The output. A stream that fails throws the error after its last message. */
  readonly body: MessageBody;
  /** Metadata that comes after the body. Read it when the body has ended. @default {{}} */
  readonly trailers?: Readonly<Record<string, string>>;
}

/**
 * Runs a request on the server. The response has all three of its members. Throws a `MuonError` if the call fails. Use
 * `stringifyError` and `parseError` to carry that error to the caller.
 */
export type RequestHandler = (request: TransportRequest, peer?: Peer) => Promise<Required<TransportResponse>>;

/** A running listener for requests, as {@link RequestTransport.listen} returns it. */
export interface RequestListener {
  /** Address that callers find in the node's record. */
  readonly address: string;
  /** Stops listening. Responses that are in progress must still reach their callers. */
  close(): Promise<void> | void;
}

/** The interface that the author of a request-based transport implements. */
export interface RequestTransport {
  /** Name of the transport, which is the same as the name of its plugin. */
  readonly name: string;
  /**
   * Sends a request to a node. Throw an error if that fails: a `MuonError` reaches the caller unchanged, and any other
   * error reaches it as `unavailable`. If the request was not sent, throw a `MuonError` with `notProcessed: true`, and
   * muon tries another node. muon recognizes that case by itself in the errors of Node's sockets and of `fetch`.
   */
  send(request: TransportRequest, node: Node): Promise<TransportResponse>;
  /** Listens for requests, and passes each to `handle`. @default {callers can use the transport, but services cannot} */
  listen?(handle: RequestHandler): Promise<RequestListener> | RequestListener;
  /** Whether the transport can reach a node. @default {true if the node's record lists the transport's name} */
  speaks?(node: Node): boolean;
  /** Closes the resources that the transport shares between its calls. */
  close?(): Promise<void> | void;
}
