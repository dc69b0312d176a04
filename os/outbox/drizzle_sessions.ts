/**
 * Keeps events out of transactions of Drizzle that have ended.
 *
 * A transaction's object keeps its connection of `pg` or `mysql2` after the pool has given that connection to the next
 * caller. This matters if one branch of a `Promise.all` fails while another has yet to publish. Nothing on the object
 * shows that it has ended, so the outbox wraps the method `transaction` of Drizzle's sessions.
 *
 * @module
 */

import { transactionHasEnded } from "./writer.ts";

/** On a pool, each transaction has a session of its own, which its savepoints share. */
interface Session {
  transaction(work: (transaction: { readonly session: Session }) => unknown, config?: unknown): unknown;
}

const trackedClasses = new WeakSet<Session>();
const ended = new WeakSet<Session>();

/**
 * Checks the session of a database or a transaction, and tracks the later transactions of its driver.
 *
 * @throws {MuonError} `aborted`, if it is the session of a transaction that has ended.
 */
export function checkSession(session: object): void {
  if (ended.has(session as Session)) throw transactionHasEnded();
  const prototype: Session = Object.getPrototypeOf(session);
  if (trackedClasses.has(prototype)) return;
  trackedClasses.add(prototype);
  const { transaction } = prototype;
  prototype.transaction = function (this: Session, work, config): unknown {
    return transaction.call(this, async (open) => {
      try {
        return await work(open);
      } finally {
        if (open.session !== this) ended.add(open.session);
      }
    }, config);
  };
}
