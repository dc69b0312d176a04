/**
 * Stored events, as `ctx.read` returns them.
 *
 * @module
 */

import { textOf } from "./errors.ts";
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

/** Response of `Debug.Letters`. */
export interface LetterList {
  /** The latest dead letters, oldest first. */
  readonly latest: readonly ListedLetter[];
  /** The number of all dead letters, by topic. */
  readonly topics: readonly { readonly topic: string; readonly count: number }[];
}
