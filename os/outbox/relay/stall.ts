/**
 * Tells whether a relay has stopped making progress, for health checks and metrics.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import { redact } from "../../../runtime/system/redact.ts";
import type { EventName } from "../outbox_entries.ts";

/** How long the same thing must fail before that is reported, in ms. */
const STALLED = 10_000;
/** How long the failure of an event counts, in ms. Unless it fails again by then, another process has published it. */
const MEMORY = 30_000;

/** Something that keeps failing. Times are on the steady clock. */
interface Failing {
  readonly since: number;
  readonly error: unknown;
}

/** The lasting failures of one relay. */
export class Stall {
  readonly #clock: Clock;
  #store: Failing | undefined;
  /** The oldest event of each topic that fails. */
  readonly #events = new Map<string, Failing & { readonly id: string; readonly last: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Why events have not been published for a while, without secrets; `undefined` if they are. */
  get reason(): string | undefined {
    const now = this.#clock.now();
    const describe = (what: string, { error }: Failing): string =>
      redact(`${what}: ${MuonError.from(error).detail}`);
    if (this.#store !== undefined && now - this.#store.since >= STALLED) {
      return describe("the outbox cannot be read or changed", this.#store);
    }
    for (const [topic, event] of this.#events) {
      if (now - event.since >= STALLED && now - event.last < MEMORY) {
        return describe(`the broker does not take the events of ${topic}`, event);
      }
    }
    return undefined;
  }

  /** Notes a failure of the store, in a round that began at `began`. */
  storeFailed(error: unknown, began: number): void {
    this.#store = { since: this.#store?.since ?? began, error };
  }

  /** Notes a round in which the store has worked. */
  storeWorked(): void {
    this.#store = undefined;
  }

  /** Notes that the broker has not taken an event. */
  eventFailed({ id, topic }: EventName, error: unknown): void {
    const now = this.#clock.now();
    const before = this.#events.get(topic);
    this.#events.set(topic, { id, error, since: before?.id === id ? before.since : now, last: now });
  }

  /** Notes that an event of a topic is published. */
  topicWorked(topic: string): void {
    this.#events.delete(topic);
  }

  /** Notes that no event waits. */
  emptied(): void {
    this.#events.clear();
  }
}
