/**
 * The first step of stopping a public port: moving its clients to other processes.
 *
 * @module
 */

import type { Host } from "./host.ts";

/**
 * How long a stopping public port keeps its idle connections open, in ms. A client that sends a request within that
 * time gets `Connection: close`. Closing immediately could race with a request in transit, and clients do not retry a
 * `POST`.
 */
export const LAST_REQUESTS = 100;

/** A host of muon's own adapters, whose `handOver` can be limited to a brief wait. */
export interface StoppingHost extends Host {
  /**
   * @param isBrief Whether clients get only {@link LAST_REQUESTS} ms to move, after which the port closes if it can.
   *   The host measures that time itself, from the first response that could close its connection.
   */
  handOver?(signal: AbortSignal, isBrief?: boolean): Promise<void>;
}
