/**
 * The first step of stopping a public port: moving its clients to other processes.
 *
 * @module
 */

/**
 * How long a stopping public port keeps its idle connections open, in ms. A client that sends a request within that
 * time gets `Connection: close`. Closing immediately could race with a request in transit, and clients do not retry a
 * `POST`.
 */
export const LAST_REQUESTS = 100;
