/**
 * Says which services of a process have made its calls and published its events.
 *
 * @module
 */

import { isCallersMistake } from "./call_stats.ts";
import type { Status } from "./errors.ts";

/** The calls or events that the handlers of a service have sent. */
export interface Share {
  /** Name of the service. */
  readonly from: string;
  /** Their number. */
  readonly requests: number;
  /** Those that failed, and not by a mistake of the sender. */
  readonly errors: number;
}

/** Counts the calls of an endpoint, or the events of a topic, by the service whose handler has sent them. */
export class Senders {
  readonly #shares = new Map<string, { from: string; requests: number; errors: number }>();

  /** The share of each service. What was sent outside of a handler belongs to no share. */
  get shares(): readonly Share[] {
    return Array.from(this.#shares.values(), (share) => ({ ...share }));
  }

  /** @param from The handler's service, if there is a handler. */
  count(from: string | undefined, failure?: Status): void {
    if (!from) return;
    let share = this.#shares.get(from);
    if (share === undefined) this.#shares.set(from, share = { from, requests: 0, errors: 0 });
    share.requests++;
    if (failure !== undefined && !isCallersMistake(failure)) share.errors++;
  }
}
