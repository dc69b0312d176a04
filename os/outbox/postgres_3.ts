/**
 * Keeps events out of the dead transactions of the package `postgres` 3.
 *
 * If a connection is lost, that version rejects the promise of `sql.begin`, but sends the transaction's later statements
 * over the next connection. There they are committed at once, or with another caller's transaction. Neither the server
 * nor the transaction's object shows this, so the outbox wraps `sql.begin`.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";

/** `sql.begin`, or `savepoint` of a transaction. Both take the work as their last argument. */
type Begin = (...args: unknown[]) => Promise<unknown>;

/** What a transaction and its savepoints share. */
interface TransactionState {
  hasEnded: boolean;
}

const states = new WeakMap<object, TransactionState>();
const trackedPools = new WeakSet<object>();

/** Whether a pool is of the package `postgres` in version 3. Version 4 has `stats`. */
export function isPostgres3(pool: unknown): pool is { begin: Begin } {
  return typeof pool === "function" && "largeObject" in pool && !("stats" in pool);
}

/** Notes the end of each transaction that a pool begins from now on, for {@link checkConnected}. */
export function trackTransactions(pool: { begin: Begin }): void {
  if (trackedPools.has(pool)) return;
  trackedPools.add(pool);
  const { begin } = pool;
  pool.begin = (...args) => {
    const state: TransactionState = { hasEnded: false };
    return begin(...withTrackedWork(args, state)).finally(() => state.hasEnded = true);
  };
}

/** @throws {MuonError} `aborted`, if an object is a tracked transaction that has ended. */
export function checkConnected(transaction: object): void {
  if (states.get(transaction)?.hasEnded !== true) return;
  throw new MuonError("aborted", "The transaction has ended, or has lost its connection", {
    id: "muon.outbox",
  });
}

function withTrackedWork(args: readonly unknown[], state: TransactionState): readonly unknown[] {
  const work = args.at(-1);
  if (typeof work !== "function") return args;
  async function trackedWork(transaction: { savepoint: Begin }): Promise<unknown> {
    states.set(transaction, state);
    const { savepoint } = transaction;
    transaction.savepoint = (...inner) => savepoint(...withTrackedWork(inner, state));
    try {
      const result = (work as (transaction: unknown) => unknown)(transaction);
      return await (Array.isArray(result) ? Promise.all(result) : result);
    } finally {
      // The caller has its error already. The client's COMMIT or ROLLBACK would end another caller's transaction.
      if (state.hasEnded) await new Promise(() => {});
    }
  }
  return [...args.slice(0, -1), trackedWork];
}
