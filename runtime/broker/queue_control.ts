/**
 * The interface with which a broker lets an operator pause, list and purge one of its queues.
 *
 * @module
 */

import { UNBLOCKED_OFFSET } from "./internal/retry_share.ts";

/**
 * The due time of a message that an operator runs now, in a broker that stores due times, in ms since the epoch. It is
 * before all others, and a paused queue delivers only the messages that have it. The delivery replaces the due time, so a
 * retry waits for the end of the pause.
 */
export const RUN_NOW_DUE: number = -UNBLOCKED_OFFSET;

/**
 * Why an event is still in its queue. `due`: it waits for a free handler. `running`: a handler has it. `delayed`: it waits
 * for the time of its next delivery. `blocked`: it waits for an earlier event with its key.
 */
export type WaitingState = "due" | "running" | "delayed" | "blocked";

/** A message that a queue has not handled yet. */
export interface WaitingMessage {
  /** Position in its topic, in the broker's own format. */
  readonly position: string;
  /** The message. Its headers are not needed. */
  readonly message: { readonly id: string; readonly key?: string | undefined; readonly body: Uint8Array };
  /** Why it is still in the queue. */
  readonly state: WaitingState;
  /** Number of attempts that have begun. */
  readonly attempts: number;
  /** Why the last failed attempt has failed. @default {none has failed} */
  readonly lastError?: string | undefined;
  /** When it is or was due, in ms since the epoch. @default {it is running or blocked} */
  readonly due?: number | undefined;
}

/**
 * The result of a change of one waiting message. All values but `done` say why nothing has changed: the queue no longer
 * has the message, a handler has it, an earlier message with its key comes first, or the queue is paused and
 * this broker can make no exception.
 */
export type ChangeResult = "done" | "missing" | "running" | "blocked" | "paused";

/** The operations on one queue. A broker has those that its abilities declare. */
export interface QueueControl {
  /**
   * Stops or continues the deliveries to all consumers, also to those that join later. Running handlers finish. Needs
   * `can.pause`.
   */
  setPaused?(isPaused: boolean): Promise<void>;
  /** Says when the server deletes events that the queue has not handled, as a sentence. @default {it never does} */
  describeRetention?(): Promise<string | undefined>;
  /**
   * Returns the first `limit` messages after a position, in the order of their positions. The list ends early with the
   * message at which the bodies reach `PAGE_BYTES`. Needs `can.list`.
   *
   * @throws {TypeError} If `after` is not a position of this broker.
   */
  list?(page: { readonly after: string | undefined; readonly limit: number }): Promise<WaitingMessage[]>;
  /** Counts the messages that a purge would remove, at most. @default {`waiting` of the queue's state} */
  count?(): Promise<number>;
  /**
   * Returns a mark behind all messages that the queue has now, such as the position of the topic's newest message. A dead
   * letter that is delivered again later must be behind the mark, too. @default {`purge` takes no mark}
   */
  lastPosition?(): Promise<string>;
  /**
   * Removes the messages up to a mark from the queue, except those that a handler has now, and returns their number.
   * Needs `can.purge`.
   */
  purge?(through: string | undefined): Promise<number>;
  /**
   * Makes the message at a position of `list` due, ahead of the queue's backlog (`run`), or removes it from the queue
   * (`delete`). `run` also delivers a message of a paused queue, once. A blocked message can only be removed.
   *
   * @default {no message can be changed}
   */
  change?(position: string, action: "run" | "delete"): Promise<ChangeResult>;
}

/**
 * The mark of a purge in a broker that delivers a dead letter again at its old position. Such a broker numbers these
 * deliveries for each queue.
 */
export interface PurgeMark {
  /** The position of the topic's newest message. */
  readonly position: number;
  /** How many dead letters the queue has got again. */
  readonly redrives: number;
}

/** Returns a mark as the text that {@link parsePurgeMark} reads. */
export function formatPurgeMark({ position, redrives }: PurgeMark): string {
  return `${position}+${redrives}`;
}

/** @throws {TypeError} If the text is not from {@link formatPurgeMark}. */
export function parsePurgeMark(text: string): PurgeMark {
  const [, position, redrives] = /^(\d{1,16})\+(\d{1,16})$/.exec(text) ?? [];
  if (redrives === undefined) {
    throw new TypeError(`"${text}" is not the mark of a purge: count the events again`);
  }
  return { position: Number(position), redrives: Number(redrives) };
}

/**
 * Returns the state of a message in a broker that stores a due time for it, as `sqlite`, `postgres` and `redis` do.
 *
 * @param stored `due` is `null` if the message is blocked, and negative if it is due since its publication at `time`. For
 *   a message that `isReserved`, it is the end of the reservation. All times are in ms since the epoch.
 */
export function waitingStateOf(
  { due, time, isReserved }: {
    readonly due: number | null;
    readonly time: number;
    readonly isReserved: boolean;
  },
  now: number,
): Pick<WaitingMessage, "state" | "due"> {
  if (due === null) return { state: "blocked" };
  if (due <= now) return { state: "due", due: due < 0 ? time : due };
  return isReserved ? { state: "running" } : { state: "delayed", due };
}

/**
 * Returns the result of `describeRetention`.
 *
 * @param limits The age and the size at which the server deletes a topic's events. A limit that is not positive is none.
 *   `undefined`: the account may not read them.
 */
export function serverRetentionText(
  server: string,
  limits: { readonly ms: number; readonly bytes: number; readonly events?: number } | undefined,
): string | undefined {
  if (limits === undefined) {
    return `${server} may delete waiting events: this account cannot read its retention.`;
  }
  const { ms, bytes, events = 0 } = limits;
  const conditions = [
    ms > 0 && `after ${Number((ms / 3_600_000).toPrecision(4))} hours`,
    bytes > 0 && `beyond ${bytes} bytes`,
    events > 0 && `beyond ${events} events`,
  ].filter(Boolean);
  return conditions.length === 0
    ? undefined
    : `${server} deletes events ${conditions.join(" or ")}, also while they wait.`;
}
