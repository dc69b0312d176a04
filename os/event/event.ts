/**
 * The event history: finds the events that the broker has stored, by topic, time and trace.
 *
 * @module
 */

import type { Receipt } from "../../runtime/base/model/call.ts";

/** An event to publish. */
export interface NewEvent {
  /** The event's topic. */
  readonly topic: string;
  /** The event's payload. */
  readonly event: unknown;
  /** The event's id. @default {a new UUID} */
  readonly id?: string;
  /** Events with the same topic and key stay in order. @default {none} */
  readonly key?: string;
  /** The event's metadata. @default {only the trace context} */
  readonly metadata?: Readonly<Record<string, string>>;
}

/** An event that the broker has stored. */
export interface EventRecord {
  /** The event's id. */
  readonly id: string;
  /**
   * An id that no other event has, the same as `ctx.uniqueEventId`.
   */
  readonly uniqueId?: string | undefined;
  /** The event's topic. @default {missing if the query named a single `topic`} */
  readonly topic?: string;
  /** The event's position in its topic, or in the set of `topics`. Pass it as `after` to continue from there. */
  readonly position: string;
  /** When the event was published, in ms since the epoch. */
  readonly time: number;
  /** The id of the event's trace, which all events caused by one request share. Missing if the publisher sent no trace. */
  readonly root?: string;
  /** The event's ordering key, if it has one. */
  readonly key?: string;
  /** The event's metadata, without credentials. */
  readonly metadata: Readonly<Record<string, string>>;
  /** The event's payload. */
  readonly event: unknown;
}

/** Which events to follow. */
export interface EventFilter {
  /** The topic of the events. */
  readonly topic: string;
  /** Only events after this position. */
  readonly after?: string;
  /** Only events from this time on, in ms since the epoch. */
  readonly since?: number;
  /** Only events of the trace with this id. */
  readonly root?: string;
}

/** Which events to find. */
export interface EventQuery extends EventFilter {
  /** Only events before this time, in ms since the epoch. */
  readonly until?: number;
  /** The maximum number of events to return. @default {all} */
  readonly limit?: number;
}

/** Which events of several topics to follow. */
export interface EventSetFilter extends Omit<EventFilter, "topic"> {
  /** The topics of the events: 1 to 32 names. */
  readonly topics: readonly string[];
}

/** Which events of several topics to find. */
export interface EventSetQuery extends EventSetFilter, Omit<EventQuery, "topic"> {}

/**
 * Publishes and finds events. Its methods fail with `invalid_argument` for a wrong input, `unimplemented` if the broker
 * keeps no events, and `out_of_range` if events after `after` were already deleted.
 */
export interface EventHistory {
  /** Publishes an event. Subscribers receive it like any other event. */
  create(event: NewEvent): Promise<Receipt>;
  /** Returns an event, or `undefined` if it is not stored. It scans the topic, from `since` on. */
  read(key: EventKey, options?: { readonly signal?: AbortSignal }): Promise<EventRecord | undefined>;
  /** Yields stored events, the oldest first. Aborting the signal ends the iteration without an error. */
  search(
    query: EventQuery | EventSetQuery,
    options?: { readonly signal?: AbortSignal },
  ): AsyncIterable<EventRecord>;
  /** Yields new events until the signal is aborted. With `after` or `since`, it begins with stored events. */
  stream(
    filter: EventFilter | EventSetFilter,
    options?: { readonly signal?: AbortSignal },
  ): AsyncIterable<EventRecord>;
}

/** Identifies one event. */
export interface EventKey extends Pick<EventFilter, "topic" | "since"> {
  /** The event's `uniqueId` or `id`. If several events have that `id`, the oldest is meant. */
  readonly id: string;
}
