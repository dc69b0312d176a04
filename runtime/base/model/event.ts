/**
 * Types for events that are retained: stored events, dead letters, delayed events, and events in an outbox.
 *
 * @module
 */

import { textOf, valueText } from "./errors.ts";
import type { Metadata } from "./metadata.ts";

/**
 * Where to start reading: at the oldest stored event (`first`), with new events only (`new`), after a position, or at a
 * time.
 */
export type ReadFrom =
  | "first"
  | "new"
  | { readonly after: string }
  | { readonly time: Date | number };

/** Options of `ctx.read`. */
export interface ReadOptions {
  /** Where to start. @default {"first"} */
  readonly from?: ReadFrom;
  /**
   * Leaves out the events from this time on, in ms since the epoch. The first such event ends the iteration, unless the
   * broker has partitions, because there earlier events may still follow.
   *
   * @default {none are left out}
   */
  readonly until?: number;
  /** Whether to wait for new events after the stored ones, until `signal` is aborted. @default {false} */
  readonly follow?: boolean;
  /** Ends the iteration, without an error. */
  readonly signal?: AbortSignal;
  /**
   * @internal Whether a person only inspects the topic. The read then creates nothing on the server, and does not fail on
   * an unreadable body. @default {false}
   */
  readonly inspectOnly?: boolean;
}

/** An event that a broker has stored. */
export interface StoredEvent<T = unknown> {
  /** Position in the topic. Pass it as `{ from: { after: position } }` to continue after this event. */
  readonly position: string;
  /** When the event was published, in ms since the epoch. */
  readonly time: number;
  /** Id of the event; subscribers have it as `ctx.eventId`. */
  readonly id: string;
  /** An id that no other event has; subscribers have it as `ctx.uniqueEventId`. */
  readonly uniqueId?: string | undefined;
  /** The key of the event, or `undefined` if it has none. */
  readonly key: string | undefined;
  /** Metadata that the publisher sent. */
  readonly metadata: Metadata;
  /** The event. */
  readonly event: T;
}

/** Returns what is wrong with the option `from`, or `undefined` if it is valid. */
export function fromProblem(from: unknown): string | undefined {
  if (from === undefined || from === "first" || from === "new") return undefined;
  if (typeof from === "object" && from !== null) {
    const { after, time } = from as { readonly after?: unknown; readonly time?: unknown };
    if (typeof after === "string" && after !== "") return undefined;
    if (Number.isFinite(time instanceof Date ? time.getTime() : time)) return undefined;
  }
  return `from must be "first", "new", { after: position } or { time: date }: current value is ${
    typeof from === "object" ? JSON.stringify(from) : textOf(from)
  }`;
}

/** A dead letter, as tools show it. */
export interface ListedDeadLetter {
  /** Id of the event. */
  readonly id: string;
  /** The unique id of the event. It is missing if the event has no id. */
  readonly uniqueId?: string | undefined;
  /**
   * An id that no other dead letter has, not even another dead letter of the same event. It is missing if the broker's
   * list has no keys for its dead letters.
   */
  readonly letterId?: string | undefined;
  /** The topic of the event. */
  readonly topic: string;
  /** The queue that failed to handle the event, or an empty string if the subscription has no queue. */
  readonly queue: string;
  /** Why the last attempt failed. */
  readonly reason: string;
  /** Number of attempts. */
  readonly attempts: number;
  /** When the event became a dead letter, in ms since the epoch. */
  readonly time: number;
  /** A preview of the event: its beginning as text, or its size. */
  readonly event: string;
}

/** A filter that selects dead letters. */
export interface LetterQuery {
  /** The id of a dead letter, the unique id of an event, an id that several events may have, or `all`. @default {"all"} */
  readonly id?: string | undefined;
  /** Selects only the dead letters of this topic. @default {all topics} */
  readonly topic?: string | undefined;
  /** Selects only the dead letters of this queue. @default {all queues} */
  readonly queue?: string | undefined;
  /** Whether a redelivery includes the dead letters that are 30 days old. @default {false} */
  readonly force?: boolean | undefined;
  /** Whether a list of one dead letter has its whole event. @default {it has the event's beginning} */
  readonly whole?: boolean | undefined;
  /** Limits a change to the dead letters that were counted for a question. @default {those that exist at its start} */
  readonly counted?: CountedLetters | undefined;
}

/** The dead letters that a count has found. Dead letters are in the order of their times, so later ones are not included. */
export interface CountedLetters {
  /** Their number. */
  readonly count: number;
  /** The time of the newest, in ms since the epoch; 0 if there is none. */
  readonly newest: number;
}

/** Response of `Debug.Letters`. */
export interface LetterList {
  /** The latest dead letters, oldest first. */
  readonly latest: readonly ListedDeadLetter[];
  /** The number of all dead letters, by topic. */
  readonly topics: readonly { readonly topic: string; readonly count: number }[];
}

/** A filter that selects delayed events, which are scheduled for a later time. */
export interface ScheduledQuery {
  /** Only events of this topic. @default {all topics} */
  readonly topic?: string | undefined;
  /** Only events that were published with this id. @default {any id} */
  readonly id?: string | undefined;
  /** The maximum number of events to return. The events that are due first are returned. */
  readonly limit: number;
  /**
   * A soft limit for the total size of the bodies, in bytes. The list may end after the event that reaches this size.
   * @default {no limit}
   */
  readonly bytes?: number | undefined;
}

/** A delayed event, as tools show it. */
export interface ListedDelayedEvent extends Pick<ListedDeadLetter, "id" | "topic" | "event"> {
  /** When the event is due, in ms since the epoch. */
  readonly at: number;
  /** Where the event is stored: `broker`, or `outbox` followed by the name of the outbox. */
  readonly keptIn: string;
}

/** Response of `Debug.Later`. */
export interface LaterList {
  /** The delayed events, ordered by the time at which they are due. */
  readonly events: readonly ListedDelayedEvent[];
  /** The reasons why the list may be incomplete. */
  readonly problems: readonly string[];
}

/** The longest time for which an event may be delayed, in ms: 100 years. */
const MAX_EVENT_DELAY = 3_155_760_000_000;

/**
 * Returns when an event is due, in ms since the epoch, or `undefined` if neither `delay` nor `at` is set. A time in the
 * past becomes the current time, so the event still replaces a delayed event with the same id.
 *
 * @throws {TypeError | RangeError} If `delay` or `at` is invalid, or both are set.
 */
export function dueTime(
  { delay, at }: { readonly delay?: unknown; readonly at?: unknown },
  now: number,
): number | undefined {
  if (delay == null && at == null) return undefined;
  if (delay != null && at != null) throw new TypeError('An event has "delay" or "at", not both');
  const delayMs = at == null ? delay : at instanceof Date ? at.getTime() - now : NaN;
  if (typeof delayMs === "number" && delayMs <= MAX_EVENT_DELAY && (at != null || delayMs >= 0)) {
    return delayMs > 0 ? Math.ceil(now + delayMs) : Math.floor(now);
  }
  throw new RangeError(
    `Option ${
      at == null ? '"delay" must be ms from 0' : '"at" must be a Date'
    }, at most 100 years ahead: current value is ${
      at instanceof Date ? at.toJSON() ?? at : valueText(at ?? delay)
    }`,
  );
}

/** @throws {TypeError} If the id of an event cannot be sent in a header. */
export function checkEventId(id: unknown, subject: string): void {
  if (typeof id === "string" && /^[\x21-\x7e]{1,255}$/.test(id)) return;
  throw new TypeError(
    `${subject} must be 1 to 255 printable characters of ASCII without spaces: current value is ${
      valueText(id)
    }`,
  );
}

/** The placeholder for the broker of outbox events that name no broker. Any process may publish these events. */
export const ANY_BROKER = "any";

/** The name of the broker of a process that has none. */
export const NO_BROKER = "none";

/** The state of one lane of an outbox: the events that are meant for one broker. */
export interface LaneState {
  /** Name and address of the broker, or {@link ANY_BROKER}. */
  readonly broker: string;
  /** Number of events that should be published now. */
  readonly waiting: number;
  /** Since when the oldest due event has been waiting, in ms since the epoch. @default {none waits, or it is unknown} */
  readonly oldest?: number | undefined;
  /** The number of delayed events. */
  readonly scheduled: number;
  /** When the first delayed event is due, in ms since the epoch. @default {there is none} */
  readonly next?: number | undefined;
}

/** The backlog of an outbox. */
export interface OutboxState {
  /** The name of the resource of the outbox's database, or `kv` if the outbox is in a key-value store. */
  readonly name: string;
  /** The URL of the outbox's key-value store, without the password. @default {it is in a database} */
  readonly store?: string;
  /** The events in the outbox, grouped by broker. */
  readonly lanes: readonly LaneState[];
  /** Number of events that cannot be published. */
  readonly refused: number;
  /** Those of the refused events whose queues are on another broker, by the broker of their writer. @default {none} */
  readonly misdirected?: readonly { readonly broker: string; readonly events: number }[];
  /** Events in tables of other schemas, which no process publishes. @default {there are none} */
  readonly stranded?: readonly EventsInOtherSchema[];
  /** Why the outbox cannot be read. @default {it can} */
  readonly problem?: string;
}

/** Events that wait in a table of another database schema than the outbox's own table, so no process publishes them. */
export interface EventsInOtherSchema {
  /** The table, with its schema. */
  readonly table: string;
  /** Number of the events. */
  readonly events: number;
}

/**
 * Returns the time since which events of a lane have been due, if that is more than a minute ago, which means that
 * nothing is publishing them. Otherwise returns `undefined`.
 */
export function stuckSince(
  { oldest = Infinity, next = Infinity }: LaneState,
  now: number,
): number | undefined {
  const since = Math.min(oldest, next);
  return now - since > 60_000 ? since : undefined;
}

/** The backlog of a queue, as tools show it. */
export interface ListedQueue {
  /** The topic of the queue. */
  readonly topic: string;
  /** The name of the queue, or an empty string for subscriptions without a queue. */
  readonly queue: string;
  /** The number of subscriptions that currently consume from the queue. */
  readonly members: number;
  /** Number of events that are not handled yet. */
  readonly waiting: number;
  /** Since when the oldest waiting event has been due, in ms since the epoch. @default {none is due} */
  readonly oldest?: number | undefined;
  /** Whether an operator has paused the queue. @default {false} */
  readonly paused?: boolean;
}

/** Response of `Debug.Backlog`. */
export interface NodeBacklog {
  /** The events that wait in the memory of the process, if its broker does not store events. */
  readonly queues: readonly ListedQueue[];
  /** The outboxes that the process has open. */
  readonly outboxes: readonly OutboxState[];
}

/** Adds up the backlogs of the consumers that have the same topic and queue. */
export function sumOfQueues(members: readonly ListedQueue[]): readonly ListedQueue[] {
  return Array.from(
    Map.groupBy(members, ({ topic, queue }) => `${topic} ${queue}`).values(),
    (group) =>
      group.reduce((sum, { members, waiting, oldest }) => ({
        ...sum,
        members: sum.members + members,
        waiting: sum.waiting + waiting,
        oldest: oldest === undefined ? sum.oldest : Math.min(oldest, sum.oldest ?? oldest),
      })),
  );
}

/** The result of delivering dead letters again. */
export interface Redriven {
  /** The number of dead letters that are delivered again. */
  readonly again: number;
  /** The number of dead letters that were skipped, and remain dead letters. @default {0} */
  readonly skipped?: number;
  /** The first hundred skipped dead letters, each with the reason why it was skipped. @default {none} */
  readonly letters?: readonly Pick<ListedDeadLetter, "id" | "letterId" | "topic" | "queue" | "reason">[];
  /** The dead letters that are counted in `again`, but could not be removed, each with the reason. @default {none} */
  readonly notRemoved?: readonly Pick<ListedDeadLetter, "id" | "letterId" | "reason">[];
}

/** Options with which a subscription or a read decodes the events of other programs, such as Kafka's records. */
export interface RecordOptions<Tombstones extends boolean = boolean, Raw extends boolean = boolean> {
  /**
   * Whether a tombstone arrives as `null`, which the schema then does not check. A tombstone is a record without a
   * value, and says that its key was deleted. Without this option, such a record cannot be read. The JSON `null` also
   * arrives as `null`, unless `raw` is set.
   *
   * @default {false}
   */
  readonly tombstones?: Tombstones | undefined;
  /** Whether the event is the body as a `Uint8Array`, whatever its content type. A schema gets those bytes. @default {false} */
  readonly raw?: Raw | undefined;
}

/** The type of an event `E` with {@link RecordOptions.tombstones}. */
export type OrTombstone<E, Tombstones extends boolean> = true extends Tombstones ? E | null : E;

/** The type of an event without a schema. */
export type UntypedEvent<Tombstones extends boolean, Raw extends boolean> = Raw extends true
  ? OrTombstone<Uint8Array, Tombstones>
  : unknown;
