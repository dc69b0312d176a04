/**
 * The first step of a public port's stop.
 *
 * @module
 */

import type { Host } from "./host.ts";

/**
 * How long a public port that stops keeps its idle connections, in ms. A client that is using its connection gets
 * `Connection: close` within that time. Closing at once could cross a request, and nobody repeats a `POST`.
 */
export const LAST_REQUESTS = 100;

/** A host of muon's adapters. */
export interface StoppingHost extends Host {
  /**
   * @param isBrief Whether clients get only {@link LAST_REQUESTS}, after which the port closes if it can. The host counts that
   * time itself, from the first response that could close its connection.
   */
  handOver?(signal: AbortSignal, isBrief?: boolean): Promise<void>;
}
