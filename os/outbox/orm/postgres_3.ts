/**
 * Prevents events from being written through a dead transaction of version 3 of the package `postgres`.
 *
 * If a connection is lost, that version rejects the promise of `sql.begin`, but sends the transaction's later
 * statements over the next connection. There they are committed at once, or together with another caller's transaction.
 * Neither the server nor the transaction object shows this, so the outbox wraps `sql.begin`.
 *
 * @module
 */

import type { Platform } from "../../../runtime/system/platform.ts";
import { transactionEndedError } from "../sql/writer.ts";

/** The type of `sql.begin`, and of a transaction's method `savepoint`. Both take the callback as their last argument. */
type BeginFunction = (...args: unknown[]) => Promise<unknown>;

/** The state that a transaction and its savepoints share. */
interface TransactionState {
  /**
   * Whether the program's callback or `sql.begin` has finished. After that, the client would leave some statements
   * without a response forever.
   */
  hasEnded: boolean;
  /** Whether `sql.begin` has failed. If the callback is still running, this means that the connection was lost. */
  hasFailed: boolean;
  /** Resolves at the end of the current tick of the event loop, after the connection's pending events. */
  nextTick(): Promise<void>;
}

const statesByTransaction = new WeakMap<object, TransactionState>();
const trackedPools = new WeakSet<object>();

/** Whether a pool comes from version 3 of the package `postgres`. Only version 4 has `stats`. */
export function isPostgres3(pool: unknown): pool is { begin: BeginFunction } {
  return typeof pool === "function" && "largeObject" in pool && !("stats" in pool);
}

/** Wraps `pool.begin` to record when each later transaction ends, so that {@link checkConnected} can detect that. */
export function trackTransactions(
  pool: { begin: BeginFunction },
  platform: Pick<Platform, "endOfTurn">,
): void {
  if (trackedPools.has(pool)) return;
  trackedPools.add(pool);
  const { begin } = pool;
  const nextTick = (): Promise<void> => new Promise((resolve) => platform.endOfTurn(resolve));
  pool.begin = (...args) => {
    const state: TransactionState = { hasEnded: false, hasFailed: false, nextTick };
    return begin(...withTrackedWork(args, state, { isSavepoint: false })).catch((error) => {
      state.hasEnded = true;
      state.hasFailed = true;
      throw error;
    });
  };
}

/** @throws {MuonError} `aborted`, if the object is a tracked transaction that has ended. */
export function checkConnected(transaction: object): void {
  if (statesByTransaction.get(transaction)?.hasEnded) throw transactionEndedError();
}

function withTrackedWork(
  args: readonly unknown[],
  state: TransactionState,
  { isSavepoint }: { readonly isSavepoint: boolean },
): readonly unknown[] {
  const work = args.at(-1);
  if (typeof work !== "function") return args;
  async function trackedWork(transaction: { savepoint: BeginFunction }): Promise<unknown> {
    statesByTransaction.set(transaction, state);
    const { savepoint } = transaction;
    transaction.savepoint = (...inner) => savepoint(...withTrackedWork(inner, state, { isSavepoint: true }));
    try {
      const result = (work as (transaction: unknown) => unknown)(transaction);
      return await (Array.isArray(result) ? Promise.all(result) : result);
    } catch (error) {
      // Wait two ticks of the event loop to learn whether the connection was lost. The statement fails first, and
      // `sql.begin` fails only when the socket has closed, up to two ticks later.
      await state.nextTick().then(state.nextTick);
      throw error;
    } finally {
      if (!isSavepoint) state.hasEnded = true;
      // Never return to the client, because its COMMIT or ROLLBACK would end another caller's transaction. The caller
      // has already received its error from `sql.begin`.
      if (state.hasFailed) await new Promise(() => {});
    }
  }
  return [...args.slice(0, -1), trackedWork];
}
