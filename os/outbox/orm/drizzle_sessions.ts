/**
 * Prevents events from being written through a Drizzle transaction that has already ended.
 *
 * With `pg`, `mysql2` or SQLite, a transaction object still uses its connection after that connection has been given to
 * the next caller. This matters if one branch of a `Promise.all` fails while another branch has yet to publish. Nothing
 * on the object shows that the transaction has ended, so the outbox wraps the method `transaction` of Drizzle's
 * sessions.
 *
 * @module
 */

import { transactionEndedError } from "../sql/writer.ts";

/** A Drizzle session. On a pool, each transaction has its own session, which its savepoints share. */
interface DrizzleSession {
  readonly client: { readonly connection?: object };
  transaction(work: (transaction: DrizzleHandle) => unknown, config?: unknown): unknown;
}

/** A Drizzle database or transaction. */
interface DrizzleHandle {
  readonly session: DrizzleSession;
}

/** The objects whose method `transaction` is wrapped. */
const trackedOwners = new WeakSet<DrizzleSession>();
const endedTransactions = new WeakSet<DrizzleHandle | DrizzleSession>();
/** For each pooled connection, the session of the last tracked transaction that used it. */
const lastSessionByConnection = new WeakMap<object, DrizzleSession>();

/**
 * Throws if a Drizzle object is a transaction that has ended. Also starts to track all later transactions of the
 * object's driver.
 *
 * @param options `isSynchronous` says whether the driver ends a transaction without awaiting its callback, as with
 *   SQLite.
 * @throws {MuonError} `aborted`, if the object is a transaction that has ended.
 * @throws {TypeError} If this version of Drizzle cannot be tracked.
 */
export function checkDrizzle(drizzle: object, { isSynchronous }: { readonly isSynchronous: boolean }): void {
  const { session } = drizzle as DrizzleHandle;
  // A transaction that began before tracking started must have ended if a tracked transaction is using its connection.
  const lastSession = lastSessionByConnection.get(connectionOf(session)) ?? session;
  if (lastSession !== session && !endedTransactions.has(lastSession)) endedTransactions.add(session);
  if (endedTransactions.has(drizzle as DrizzleHandle) || endedTransactions.has(session)) {
    throw transactionEndedError();
  }
  trackTransactions(Object.getPrototypeOf(session), isSynchronous);
  // A tracer puts its own method on the session. That method may call Drizzle's original, which it has saved earlier.
  if (Object.hasOwn(session, "transaction")) trackTransactions(session, isSynchronous);
}

/** Wraps the method `transaction` of a session, or of the prototype of sessions, once. */
function trackTransactions(owner: DrizzleSession, isSynchronous: boolean): void {
  if (trackedOwners.has(owner)) return;
  const { transaction } = owner;
  if (typeof transaction !== "function") {
    throw new TypeError("The outbox cannot tell when a transaction ends in this version of Drizzle");
  }
  trackedOwners.add(owner);
  owner.transaction = function (this: DrizzleSession, work, config): unknown {
    const markEnded = (openTransaction: DrizzleHandle): void =>
      void endedTransactions.add(
        openTransaction.session === this ? openTransaction : openTransaction.session,
      );
    const runSync = (openTransaction: DrizzleHandle): unknown => {
      trackSavepoints(openTransaction, isSynchronous);
      try {
        return work(openTransaction);
      } finally {
        markEnded(openTransaction);
      }
    };
    const runAsync = async (openTransaction: DrizzleHandle): Promise<unknown> => {
      trackSavepoints(openTransaction, isSynchronous);
      if (openTransaction.session !== this) {
        lastSessionByConnection.set(connectionOf(openTransaction.session), openTransaction.session);
      }
      try {
        return await work(openTransaction);
      } finally {
        markEnded(openTransaction);
      }
    };
    return transaction.call(this, isSynchronous ? runSync : runAsync, config);
  };
}

/** Whether the outbox already tracks the transactions of the driver that this Drizzle database or transaction uses. */
export function isDrizzleTracked(drizzle: object): boolean {
  return trackedOwners.has(Object.getPrototypeOf((drizzle as DrizzleHandle).session));
}

/**
 * Marks nested transactions as ended when they are rolled back. Otherwise, events that are written through them later
 * would be committed with the outer transaction.
 */
function trackSavepoints(openTransaction: DrizzleHandle, isSynchronous: boolean): void {
  const prototype: DrizzleSession = Object.getPrototypeOf(openTransaction);
  if (trackedOwners.has(prototype)) return;
  trackedOwners.add(prototype);
  const { transaction } = prototype;
  prototype.transaction = function (this: DrizzleSession, work, config): unknown {
    return transaction.call(this, (savepoint) => {
      const markEndedAndRethrow = (error: unknown): never => {
        endedTransactions.add(savepoint);
        throw error;
      };
      try {
        return isSynchronous ? work(savepoint) : Promise.resolve(work(savepoint)).catch(markEndedAndRethrow);
      } catch (error) {
        return markEndedAndRethrow(error);
      }
    }, config);
  };
}

/**
 * Returns the underlying connection of a session. The client itself cannot identify the connection, because
 * `mysql2/promise` creates a new wrapper for each caller. With `postgres` and `Bun.SQL`, whose clients are functions, the
 * session stands for its connection: no later transaction gets its client, but its nested transactions may.
 */
function connectionOf(session: DrizzleSession): object {
  const { client } = session;
  return typeof client === "function" ? session : client.connection ?? client;
}
