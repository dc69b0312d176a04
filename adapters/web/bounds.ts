/**
 * Limits that all hosts share.
 *
 * @module
 */

/**
 * Maximum size of the head of a request or response, in bytes. It contains the metadata of a call. The 16 KiB of
 * `limits.maxMetadata` grow to 22 KiB when encoded, and the path and other headers need space, too. Deno's own server
 * has the same limit, which cannot be changed.
 */
export const LONGEST_HEAD = 65_536;

/**
 * Maximum number of connections that wait to be accepted, unless the system allows fewer. The 511 of Node and Deno are
 * too few for a Go client with thousands of calls at once, which opens a connection for each: Linux resets some of
 * those beyond the limit. Bun has 512, which cannot be changed.
 */
export const BACKLOG = 4_096;

/** How long the rest of a request's body is read and ignored once its response is ready, in ms. nginx waits as long. */
export const LINGER = 30_000;

/** The longest time that a handover gives clients for a last request, in ms. */
export const HANDOVER = 1_000;

/**
 * How long a stopping public port keeps its idle connections open, in ms. A client that sends a request within that
 * time gets `Connection: close`. Closing immediately could race with a request in transit, and clients do not retry a
 * `POST`.
 */
export const LAST_REQUESTS = 100;
