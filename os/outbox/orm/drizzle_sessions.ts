/**
 * Keeps events out of transactions of Drizzle that have ended.
 *
 * A transaction's object keeps its connection of `pg`, `mysql2` or SQLite after the next caller has got that
 * connection. This matters if one branch of a `Promise.all` fails while another has yet to publish. Nothing on the object
 * shows that it has ended, so the outbox wraps the method `transaction` of Drizzle's sessions.
 *
 * @module
 */

import { transactionHasEnded } from "../sql/writer.ts";

/** On a pool, each transaction has a session of its own, which its savepoints share. */
interface Session {
  readonly client: { readonly connection?: object };
  transaction(work: (transaction: Drizzle) => unknown, config?: unknown): unknown;
}

/** A database or a transaction. */
interface Drizzle {
  readonly session: Session;
}

const trackedClasses = new WeakSet<Session>();
const ended = new WeakSet<Drizzle | Session>();
/** For each connection of a pool, the session of the last tracked transaction that has had it. */
const holders = new WeakMap<object, Session>();

/**
 * Checks a database or a transaction, and tracks the later transactions of its driver.
 *
 * @param options `isSynchronous`: whether the driver ends a transaction without awaiting its work, as in SQLite.
 * @throws {MuonError} `aborted`, if it is a transaction that has ended.
 * @throws {TypeError} If this version of Drizzle cannot be tracked.
 */
export function checkDrizzle(given: object, { isSynchronous }: { readonly isSynchronous: boolean }): void {
  const { session } = given as Drizzle;
  // A transaction that began before the tracking has ended if a tracked one has its connection.
  const holder = holders.get(connectionOf(session)) ?? session;
  if (holder !== session && !ended.has(holder)) ended.add(session);
  if (ended.has(given as Drizzle) || ended.has(session)) throw transactionHasEnded();
  const prototype: Session = Object.getPrototypeOf(session);
  if (trackedClasses.has(prototype)) return;
  const { transaction } = prototype;
  if (typeof transaction !== "function") {
    throw new TypeError("The outbox cannot tell when a transaction ends in this version of Drizzle");
  }
  trackedClasses.add(prototype);
  prototype.transaction = function (this: Session, work, config): unknown {
    const end = (open: Drizzle): void => void ended.add(open.session === this ? open : open.session);
    const runAtOnce = (open: Drizzle): unknown => {
      trackSavepoints(open, isSynchronous);
      try {
        return work(open);
      } finally {
        end(open);
      }
    };
    const runAwaited = async (open: Drizzle): Promise<unknown> => {
      trackSavepoints(open, isSynchronous);
      if (open.session !== this) holders.set(connectionOf(open.session), open.session);
      try {
        return await work(open);
      } finally {
        end(open);
      }
    };
    return transaction.call(this, isSynchronous ? runAtOnce : runAwaited, config);
  };
}

/** Whether the transactions of the driver of a database or a transaction are tracked. */
export function isDrizzleTracked(given: object): boolean {
  return trackedClasses.has(Object.getPrototypeOf((given as Drizzle).session));
}

/** Notes the nested transactions that are rolled back. Their events would be committed with the outer transaction. */
function trackSavepoints(open: Drizzle, isSynchronous: boolean): void {
  const prototype: Session = Object.getPrototypeOf(open);
  if (trackedClasses.has(prototype)) return;
  trackedClasses.add(prototype);
  const { transaction } = prototype;
  prototype.transaction = function (this: Session, work, config): unknown {
    return transaction.call(this, (savepoint) => {
      const fail = (error: unknown): never => {
        ended.add(savepoint);
        throw error;
      };
      try {
        return isSynchronous ? work(savepoint) : Promise.resolve(work(savepoint)).catch(fail);
      } catch (error) {
        return fail(error);
      }
    }, config);
  };
}

/** `mysql2/promise` wraps a connection anew for each caller. */
function connectionOf({ client }: Session): object {
  return client.connection ?? client;
}
