/**
 * Finds the entries that any process has written since an earlier moment, without reading the other entries.
 *
 * @module
 */

import type { KvEntry, KvOptions } from "./kv.ts";

/** The key of the method. A program's own store may have a member of any name. */
export const WRITTEN_SINCE: unique symbol = Symbol("written since");

/** Asks for the entries that were written after a position. */
export interface WritesQuery {
  /** What the keys begin with. */
  readonly prefix: string;
  /** The position of an earlier response. It may come from another store, through a backup. */
  readonly since: string | undefined;
  /** The most entries to return. */
  readonly limit: number;
}

/** The response to a {@link WritesQuery}. */
export interface Writes {
  /**
   * Each entry that exists and was written after `since`, in no order. It is `undefined` if there are too many, or if the
   * store cannot tell: it has forgotten some changes, or the position is not its own.
   */
  readonly entries: readonly KvEntry[] | undefined;
  /** Each write that the response lacks comes after this position. It may stay the same if little has happened. */
  readonly position: string;
  /** How soon to ask again, in ms, so that the store neither forgets the position nor has to read many other changes. */
  readonly askAgainIn: number;
}

/** A store that may know what was written. */
export interface WithWrittenSince {
  /** Returns the entries that were written since a position. */
  [WRITTEN_SINCE]?(query: WritesQuery, options?: KvOptions): Promise<Writes>;
}

/** Returns a position. `origin` differs for each store whose `moment` has another meaning. */
export function positionOf(origin: string, moment: string | number): string {
  return `${origin}|${moment}`;
}

/** Returns the moment of a position; `undefined` if the position has another origin. */
export function momentOf(position: string | undefined, origin: string): string | undefined {
  return position?.startsWith(`${origin}|`) ? position.slice(origin.length + 1) : undefined;
}
