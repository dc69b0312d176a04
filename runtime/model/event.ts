/**
 * Events that are kept: stored ones, dead letters, and those for later or in an outbox.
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
   * Leaves out events from this time on, in ms since the epoch. The first of them ends the iteration, unless the broker
   * has partitions, where earlier ones may follow it.
   *
   * @default {none are left out}
   */
  readonly until?: number;
  /** Whether to wait for new events after the stored ones, until `signal` is aborted. @default {false} */
  readonly follow?: boolean;
  /** Ends the iteration, without an error. */
  readonly signal?: AbortSignal;
}

/** An event that a broker has stored. */
export interface StoredEvent<T = unknown> {
  /** Position in the topic. Pass it as `{ from: { after: position } }` to continue after this event. */
  readonly position: string;
  /** When it was published, in ms since the epoch. */
  readonly time: number;
  /** Id of the event; subscribers have it as `ctx.eventId`. */
  readonly id: string;
  /** An id that no other event has; subscribers have it as `ctx.uniqueEventId`. */
  readonly uniqueId?: string | undefined;
  /** Key of the event; `undefined`: it has none. */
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
export interface ListedLetter {
  /** Id of the event. */
  readonly id: string;
  /** An id that no other event has. Missing if an earlier release lists the letter. */
  readonly uniqueId?: string | undefined;
  /** An id that no other letter has, not even of the same event. Missing if an earlier release lists the letter. */
  readonly letterId?: string | undefined;
  /** Its topic. */
  readonly topic: string;
  /** The queue; empty if there is none. */
  readonly queue: string;
  /** Why the last attempt failed. */
  readonly reason: string;
  /** Number of attempts. */
  readonly attempts: number;
  /** When it became a dead letter, in ms since the epoch. */
  readonly time: number;
  /** The beginning of the event as text, or its size. */
  readonly event: string;
}

/** Chooses among the dead letters. */
export interface LetterQuery {
  /** The id of a letter, the unique id of an event, an id that several events may have, or `all`. @default {"all"} */
  readonly id?: string | undefined;
  /** Only letters of this topic. @default {all topics} */
  readonly topic?: string | undefined;
  /** Only letters of this queue. @default {all queues} */
  readonly queue?: string | undefined;
}

/** Response of `Debug.Letters`. */
export interface LetterList {
  /** The latest dead letters, oldest first. */
  readonly latest: readonly ListedLetter[];
  /** The number of all dead letters, by topic. */
  readonly topics: readonly { readonly topic: string; readonly count: number }[];
}

/** Chooses among the events for later. */
export interface ScheduledQuery {
  /** Only events of this topic. @default {all topics} */
  readonly topic?: string | undefined;
  /** Only events that were published with this id. @default {any id} */
  readonly id?: string | undefined;
  /** The most events to return. Those that are due first are chosen. */
  readonly limit: number;
  /** The list may end with the event with which the bodies reach so many bytes. @default {no limit} */
  readonly bytes?: number | undefined;
}

/** An event for later, as tools show it. */
export interface ListedLater extends Pick<ListedLetter, "id" | "topic" | "event"> {
  /** When it is due, in ms since the epoch. */
  readonly at: number;
  /** What keeps it: `broker`, or `outbox` and the name of that. */
  readonly keptIn: string;
}

/** Response of `Debug.Later`. */
export interface LaterList {
  /** The events, in the order of their times. */
  readonly events: readonly ListedLater[];
  /** Why events may be missing. */
  readonly problems: readonly string[];
}

/** The most that an event may be ahead, in ms: 100 years. */
const FURTHEST = 3_155_760_000_000;

/**
 * Returns when an event is due, in ms since the epoch; `undefined` if it has no time. One whose time has come is due
 * now, and still replaces an event with its id.
 *
 * @throws {TypeError | RangeError} If `delay` or `at` is invalid, or both are set.
 */
export function dueTime(
  { delay, at }: { readonly delay?: unknown; readonly at?: unknown },
  now: number,
): number | undefined {
  if (delay == null && at == null) return undefined;
  if (delay != null && at != null) throw new TypeError('An event has "delay" or "at", not both');
  const ahead = at == null ? delay : at instanceof Date ? at.getTime() - now : NaN;
  if (typeof ahead === "number" && ahead <= FURTHEST && (at != null || ahead >= 0)) {
    return ahead > 0 ? Math.ceil(now + ahead) : Math.floor(now);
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
export function checkEventId(id: unknown, what: string): void {
  if (typeof id === "string" && /^[\x21-\x7e]{1,255}$/.test(id)) return;
  throw new TypeError(
    `${what} must be 1 to 255 printable characters of ASCII without spaces: current value is ${
      valueText(id)
    }`,
  );
}

/** Stands for the broker of events in an outbox that name none. Every process publishes them. */
export const ANY_BROKER = "any";

/** The events in an outbox that are meant for one broker. */
export interface LaneState {
  /** Name and address of the broker, or {@link ANY_BROKER}. */
  readonly broker: string;
  /** Number of events that should be published now. */
  readonly waiting: number;
  /** Since when the oldest of them waits, in ms since the epoch. @default {none waits, or it is unknown} */
  readonly oldest?: number | undefined;
  /** Number of events for later. */
  readonly scheduled: number;
  /** When the first of them is due, in ms since the epoch. @default {there is none} */
  readonly next?: number | undefined;
}

/** The backlog of an outbox. */
export interface OutboxState {
  /** Name of its database's resource, or `kv`. */
  readonly name: string;
  /** URL of its key-value store, without the password. @default {it is in a database} */
  readonly store?: string;
  /** Its events, by broker. */
  readonly lanes: readonly LaneState[];
  /** Number of events that cannot be published. */
  readonly refused: number;
  /** Events in tables of other schemas, which no process publishes. @default {there are none} */
  readonly stranded?: readonly StrandedEvents[];
  /** Why it cannot be read. @default {it can} */
  readonly problem?: string;
}

/** Events that wait in another table than that of their outbox. */
export interface StrandedEvents {
  /** The table, with its schema. */
  readonly table: string;
  /** Number of the events. */
  readonly events: number;
}

/** Returns since when events of a lane are due, if that is more than a minute ago: then nobody publishes them. */
export function stuckSince(
  { oldest = Infinity, next = Infinity }: LaneState,
  now: number,
): number | undefined {
  const since = Math.min(oldest, next);
  return now - since > 60_000 ? since : undefined;
}

/** The backlog of a queue, as tools show it. */
export interface ListedQueue {
  /** Its topic. */
  readonly topic: string;
  /** Its name; empty for subscriptions without a queue. */
  readonly queue: string;
  /** Number of subscriptions that receive from it now. */
  readonly members: number;
  /** Number of events that are not handled yet. */
  readonly waiting: number;
  /** When the oldest of them was published, in ms since the epoch. @default {none waits} */
  readonly oldest?: number | undefined;
}

/** Response of `Debug.Backlog`. */
export interface NodeBacklog {
  /** The events that wait in the memory of the process, if its broker stores none. */
  readonly queues: readonly ListedQueue[];
  /** The outboxes that it has open. */
  readonly outboxes: readonly OutboxState[];
}

/** Adds up the backlogs of members that have the same topic and queue. */
export function sumOfQueues(members: readonly ListedQueue[]): readonly ListedQueue[] {
  return Array.from(
    Map.groupBy(members, ({ topic, queue }) => `${topic} ${queue}`).values(),
    (all) =>
      all.reduce((sum, { members, waiting, oldest }) => ({
        ...sum,
        members: sum.members + members,
        waiting: sum.waiting + waiting,
        oldest: oldest === undefined ? sum.oldest : Math.min(oldest, sum.oldest ?? oldest),
      })),
  );
}

/** What became of the dead letters that were to be delivered again. */
export interface Redriven {
  /** Number of those that are delivered again. */
  readonly again: number;
  /** Number of those that stay. @default {0} */
  readonly skipped?: number;
  /** The first hundred of those, each with the reason why it stays. @default {none} */
  readonly letters?: readonly Pick<ListedLetter, "id" | "letterId" | "topic" | "queue" | "reason">[];
  /** The letters that are counted in `again`, but could not be removed, each with the reason. @default {none} */
  readonly notRemoved?: readonly Pick<ListedLetter, "id" | "letterId" | "reason">[];
}

/** How a subscription or a read takes the records of other programs. */
export interface RecordOptions<Tombstones extends boolean = boolean, Raw extends boolean = boolean> {
  /**
   * Whether a record without a value, which says that its key was deleted, arrives as `null`. The schema does not check `null`
   * then. Otherwise such a record cannot be read. The JSON `null` also arrives as `null`, unless `raw` is set.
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
