/**
 * The first step of a public port's stop.
 *
 * @module
 */

/**
 * How long a public port that stops keeps its idle connections, in ms. A client that is using its connection gets
 * `Connection: close` within that time. Closing at once could cross a request, and nobody repeats a `POST`.
 */
export const LAST_REQUESTS = 100;
