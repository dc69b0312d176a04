/**
 * Counts which of a process's services have made its calls and published its events.
 *
 * @module
 */

import { isCallersMistake } from "./call_stats.ts";
import type { Status } from "./errors.ts";

/** The counts of the calls or events that the handlers of one service have sent. */
export interface Share {
  /** Name of the service. */
  readonly from: string;
  /** The number of calls or events. */
  readonly requests: number;
  /** The number of calls or events that failed, not counting mistakes of the sender. */
  readonly errors: number;
}

/** Counts the calls of an endpoint, or the events of a topic, by the service whose handler has sent them. */
export class Senders {
  readonly #countsBySender = new Map<string, { from: string; requests: number; errors: number }>();

  /** The counts for each sending service. Calls and events that were sent outside of a handler are not counted. */
  get shares(): readonly Share[] {
    return Array.from(this.#countsBySender.values(), (share) => ({ ...share }));
  }

  /** @param from The service whose handler has sent the call or event, or `undefined` outside of a handler. */
  count(from: string | undefined, failure?: Status): void {
    if (!from) return;
    let senderCounts = this.#countsBySender.get(from);
    if (senderCounts === undefined) {
      this.#countsBySender.set(from, senderCounts = { from, requests: 0, errors: 0 });
    }
    senderCounts.requests++;
    if (failure !== undefined && !isCallersMistake(failure)) senderCounts.errors++;
  }
}
