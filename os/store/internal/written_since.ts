/**
 * Finds the entries that any process has written since an earlier position in the store's history, without reading the
 * other entries.
 *
 * @module
 */

import type { KvEntry } from "./entries.ts";

/** A request for the entries that were written after a position. */
export interface RecentWritesQuery {
  /** The prefix of the keys. */
  readonly prefix: string;
  /** The position from an earlier response. It may come from another store, if it was restored from a backup. */
  readonly since: string | undefined;
  /** The maximum number of entries to return. */
  readonly limit: number;
}

/** The response to a {@link RecentWritesQuery}. */
export interface RecentWrites {
  /**
   * The existing entries that were written after `since`, in any order. It is `undefined` if there are too many, or if
   * the store cannot tell: it has pruned some changes, or the position belongs to another store.
   */
  readonly entries: readonly KvEntry[] | undefined;
  /**
   * The position for the next request. Every write that this response lacks comes after it. It may stay the same if
   * little has happened.
   */
  readonly position: string;
  /**
   * How soon to send the next request, in ms, so that the store neither prunes the position nor has to read many other
   * changes.
   */
  readonly askAgainIn: number;
}

/**
 * Builds a position from a store's identity and a point in its history. Stores in which a `moment` has different
 * meanings must have different `origin`s.
 */
export function writePositionOf(origin: string, moment: string | number): string {
  return `${origin}|${moment}`;
}

/** Returns the point in a store's history that a position names, or `undefined` if the position has another origin. */
export function momentOfPosition(position: string | undefined, origin: string): string | undefined {
  return position?.startsWith(`${origin}|`) ? position.slice(origin.length + 1) : undefined;
}
