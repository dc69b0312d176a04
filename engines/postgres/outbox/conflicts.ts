/**
 * Lets the outbox's own statements work in a pool whose isolation level is above `READ COMMITTED`.
 *
 * There, a statement fails if another process changes one of its rows at the same time, such as a lease. A single statement
 * cannot choose its level, and some layers lend no connection for a transaction.
 *
 * @module
 */

import { hasState } from "./query.ts";

/** The SQLSTATE of "could not serialize access". */
const SERIALIZATION_FAILURE = "40001";
/** How often a statement is tried. Each failure means that another statement has succeeded, so no pause is needed. */
const ATTEMPTS = 20;

/** Repeats a statement after a serialization failure. It must be a transaction of its own, which that failure has undone. */
export async function repeatConflicts<T>(run: () => PromiseLike<T>): Promise<T> {
  for (let attempt = 1;; attempt++) {
    try {
      return await run();
    } catch (error) {
      if (attempt === ATTEMPTS || !hasState(error, SERIALIZATION_FAILURE)) throw error;
    }
  }
}
