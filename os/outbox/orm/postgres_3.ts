/**
 * Keeps events out of the dead transactions of the package `postgres` 3.
 *
 * If a connection is lost, that version rejects the promise of `sql.begin`, but sends the transaction's later statements
 * over the next connection. There they are committed at once, or with another caller's transaction. Neither the server
 * nor the transaction's object shows this, so the outbox wraps `sql.begin`.
 *
 * @module
 */

import type { Platform } from "../../../runtime/system/platform.ts";
import { transactionHasEnded } from "../sql/writer.ts";

/** `sql.begin`, or `savepoint` of a transaction. Both take the work as their last argument. */
type Begin = (...args: unknown[]) => Promise<unknown>;

/** What a transaction and its savepoints share. */
interface TransactionState {
  /** Whether the program's work has returned, or `sql.begin` has. The client would never answer some later statements. */
  hasEnded: boolean;
  /** Whether `sql.begin` has failed. While the work runs, that means that the connection is lost. */
  hasFailed: boolean;
  /** Resolves after the pending events of the connection. */
  nextTurn(): Promise<void>;
}

const states = new WeakMap<object, TransactionState>();
const trackedPools = new WeakSet<object>();

/** Whether a pool is of the package `postgres` in version 3. Version 4 has `stats`. */
export function isPostgres3(pool: unknown): pool is { begin: Begin } {
  return typeof pool === "function" && "largeObject" in pool && !("stats" in pool);
}

/** Notes the end of each transaction that a pool begins from now on, for {@link checkConnected}. */
export function trackTransactions(pool: { begin: Begin }, platform: Pick<Platform, "endOfTurn">): void {
  if (trackedPools.has(pool)) return;
  trackedPools.add(pool);
  const { begin } = pool;
  const nextTurn = (): Promise<void> => new Promise((resolve) => platform.endOfTurn(resolve));
  pool.begin = (...args) => {
    const state: TransactionState = { hasEnded: false, hasFailed: false, nextTurn };
    return begin(...withTrackedWork(args, state, { isSavepoint: false })).catch((error) => {
      state.hasEnded = true;
      state.hasFailed = true;
      throw error;
    });
  };
}

/** @throws {MuonError} `aborted`, if an object is a tracked transaction that has ended. */
export function checkConnected(transaction: object): void {
  if (states.get(transaction)?.hasEnded) throw transactionHasEnded();
}

function withTrackedWork(
  args: readonly unknown[],
  state: TransactionState,
  { isSavepoint }: { readonly isSavepoint: boolean },
): readonly unknown[] {
  const work = args.at(-1);
  if (typeof work !== "function") return args;
  async function trackedWork(transaction: { savepoint: Begin }): Promise<unknown> {
    states.set(transaction, state);
    const { savepoint } = transaction;
    transaction.savepoint = (...inner) => savepoint(...withTrackedWork(inner, state, { isSavepoint: true }));
    try {
      const result = (work as (transaction: unknown) => unknown)(transaction);
      return await (Array.isArray(result) ? Promise.all(result) : result);
    } catch (error) {
      // A lost connection fails its statement first. `sql.begin` fails when the socket has closed, up to two turns later.
      await state.nextTurn().then(state.nextTurn);
      throw error;
    } finally {
      if (!isSavepoint) state.hasEnded = true;
      // The caller has its error already. The client's COMMIT or ROLLBACK would end another caller's transaction.
      if (state.hasFailed) await new Promise(() => {});
    }
  }
  return [...args.slice(0, -1), trackedWork];
}
