/**
 * Retries the outbox's own statements after serialization failures, so that they work in a pool whose isolation level
 * is above `READ COMMITTED`.
 *
 * At such a level, a statement fails if another process concurrently changes one of its rows, such as a lease. The
 * outbox cannot lower the level: a single statement cannot choose its level, and some database layers provide no
 * connection on which to open a transaction.
 *
 * @module
 */

import { hasSqlState } from "./query.ts";

/** The SQLSTATE of "could not serialize access". */
const SERIALIZATION_FAILURE = "40001";
/**
 * The maximum number of attempts for a statement. No pause is needed between them, because each failure means that a
 * competing statement has succeeded.
 */
const MAX_ATTEMPTS = 20;

/**
 * Runs a statement, and retries it after a serialization failure. The statement must be its own transaction, so that
 * the failure has undone it completely.
 */
export async function retryOnSerializationFailure<T>(run: () => PromiseLike<T>): Promise<T> {
  for (let attempt = 1;; attempt++) {
    try {
      return await run();
    } catch (error) {
      if (attempt === MAX_ATTEMPTS || !hasSqlState(error, SERIALIZATION_FAILURE)) throw error;
    }
  }
}
