/**
 * The room for calls of the transports that make an HTTP request for each. On Node and Bun, `fetch` lets further requests
 * wait once 256 are open, so the calls of one method could stop all others.
 *
 * @module
 */

import type { ExtraDial } from "./transport.ts";

/** Requests that a transport makes with the shared `fetch`. The rest is left to registries, brokers and the program. */
export const SHARED_REQUESTS = 192;
/** Most TCP connections of an extra connection. A burst of calls must not flood a server, but each stream needs one. */
export const EXTRA_SOCKETS: { readonly forCalls: number; readonly forStreams: number } = {
  forCalls: 256,
  forStreams: 4_096,
};

/** Counts the open requests of one `fetch`. */
export class RequestRoom {
  /** Number of open requests. The connections that use the `fetch` add and subtract theirs. */
  open = 0;
  readonly #size: number;

  /** @param size Number of requests from which the client is to use another `fetch`; `Infinity`: never. */
  constructor(size: number) {
    this.#size = size;
  }

  /** The `load` of the connections that use the `fetch`. */
  get load(): number {
    return this.open / this.#size;
  }
}

/** Returns the room of an extra connection, and how many TCP connections its `fetch` may have. */
export function extraRoom({ streams }: ExtraDial): { readonly room: RequestRoom; readonly sockets: number } {
  return streams
    ? { room: new RequestRoom(EXTRA_SOCKETS.forStreams), sockets: EXTRA_SOCKETS.forStreams }
    // Further calls of the method wait in its `fetch`.
    : { room: new RequestRoom(Infinity), sockets: EXTRA_SOCKETS.forCalls };
}
