/**
 * Limits the concurrent calls of transports that make one HTTP request for each call. On Node and Bun, `fetch` queues
 * further requests once 256 are open, so the calls of one method could block all others.
 *
 * @module
 */

import type { ExtraDial } from "../transport.ts";

/**
 * Maximum number of concurrent requests that a transport makes with the shared `fetch`. The remaining capacity is left
 * to registries, brokers and the program.
 */
export const SHARED_REQUESTS = 192;
/**
 * Maximum number of TCP connections of a separate `fetch`, which a client creates for a node when the shared `fetch` is
 * full. It is low for unary calls, so that a burst does not flood the server, and high for streams, because each stream
 * needs its own TCP connection.
 */
export const EXTRA_SOCKETS: { readonly forCalls: number; readonly forStreams: number } = {
  forCalls: 256,
  forStreams: 4_096,
};

/** Counts the open requests of one `fetch`, to measure how much of its capacity is used. */
export class RequestRoom {
  /** Number of open requests. Each connection that uses this `fetch` adds and subtracts its own requests. */
  open = 0;
  readonly #capacity: number;

  /** @param capacity Number of open requests at which the client should switch to another `fetch`; `Infinity` for never. */
  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  /** The used fraction of the capacity. All connections that use this `fetch` report it as their `load`. */
  get load(): number {
    return this.open / this.#capacity;
  }
}

/** Returns the request counter for an extra connection, and the number of TCP connections that its `fetch` may open. */
export function extraRoom({ streams }: ExtraDial): { readonly room: RequestRoom; readonly sockets: number } {
  return streams
    ? { room: new RequestRoom(EXTRA_SOCKETS.forStreams), sockets: EXTRA_SOCKETS.forStreams }
    // Unary calls never count as full: further calls of the method wait inside its `fetch`.
    : { room: new RequestRoom(Infinity), sockets: EXTRA_SOCKETS.forCalls };
}
