/**
 * The event history: stored events by topic, time and trace. The broker keeps them.
 *
 * @module
 */

import type { Receipt } from "../../runtime/model/call.ts";

/** An event to publish. */
export interface NewEvent {
  /** Its topic. */
  readonly topic: string;
  /** The event. */
  readonly event: unknown;
  /** Its id. @default {a new UUID} */
  readonly id?: string;
  /** Events with the same topic and key stay in order. @default {none} */
  readonly key?: string;
  /** Its metadata. @default {only its trace} */
  readonly metadata?: Readonly<Record<string, string>>;
}

/** An event that the broker has stored. */
export interface EventRecord {
  /** Its id. */
  readonly id: string;
  /** An id that no other event has, as `ctx.uniqueEventId`. Missing if an earlier release serves the history. */
  readonly uniqueId?: string | undefined;
  /** Its topic. @default {the query named one `topic`} */
  readonly topic?: string;
  /** Its position in the topic, or in the set of `topics`. Pass it as `after` to continue. */
  readonly position: string;
  /** When it was published, in ms since the epoch. */
  readonly time: number;
  /** Id of its trace. All events that one request has caused share it. Missing if the publisher sent no trace. */
  readonly root?: string;
  /** Its key, if it has one. */
  readonly key?: string;
  /** Its metadata, without credentials. */
  readonly metadata: Readonly<Record<string, string>>;
  /** The event. */
  readonly event: unknown;
}

/** Which events to follow. */
export interface EventFilter {
  /** Their topic. */
  readonly topic: string;
  /** Only those after this position. */
  readonly after?: string;
  /** Only those from this time on, in ms since the epoch. */
  readonly since?: number;
  /** Only those of the trace with this id. */
  readonly root?: string;
}

/** Which events to find. */
export interface EventQuery extends EventFilter {
  /** Only those before this time, in ms since the epoch. */
  readonly until?: number;
  /** Most events to return. @default {all} */
  readonly limit?: number;
}

/** Which events of several topics to follow. */
export interface EventSetFilter extends Omit<EventFilter, "topic"> {
  /** Their topics, 1 to 32. */
  readonly topics: readonly string[];
}

/** Which events of several topics to find. */
export interface EventSetQuery extends EventSetFilter, Omit<EventQuery, "topic"> {}

/**
 * Publishes and finds events. Its methods fail with `invalid_argument` for a wrong input, `unimplemented` if the broker
 * keeps no events, and `out_of_range` if events after `after` were already deleted.
 */
export interface EventHistory {
  /** Publishes an event. Subscribers get it like any other. */
  create(event: NewEvent): Promise<Receipt>;
  /** Returns an event, or `undefined` if it is not stored. It scans the topic, from `since` on. */
  read(key: EventKey, options?: { readonly signal?: AbortSignal }): Promise<EventRecord | undefined>;
  /** Yields stored events, the oldest first. The signal ends it without an error. */
  search(
    query: EventQuery | EventSetQuery,
    options?: { readonly signal?: AbortSignal },
  ): AsyncIterable<EventRecord>;
  /** Yields new events until the signal is aborted. With `after` or `since`, it begins with stored ones. */
  stream(
    filter: EventFilter | EventSetFilter,
    options?: { readonly signal?: AbortSignal },
  ): AsyncIterable<EventRecord>;
}

/** Names one event. */
export interface EventKey extends Pick<EventFilter, "topic" | "since"> {
  /** Its `uniqueId`, or its `id`. If several events have that `id`, the oldest is meant. */
  readonly id: string;
}
