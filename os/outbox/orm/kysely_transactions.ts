/**
 * Prevents events from being written through a Kysely transaction that has already ended.
 *
 * In Kysely 0.27 and early releases of 0.28, a transaction object still uses its connection after the pool has given
 * that connection to the next caller. With SQLite, the outbox bypasses Kysely when it writes, so no version of Kysely
 * can refuse the event. Neither the server nor the object shows whose transaction is open, so the outbox wraps the
 * method `execute` of `db.transaction()`.
 *
 * @module
 */

import { transactionEndedError } from "../sql/writer.ts";

/** A Kysely transaction or database. Only the result of `db.startTransaction()` has `isCommitted` and `isRolledBack`. */
interface Transaction {
  readonly isTransaction: boolean;
  readonly isCommitted?: boolean;
  readonly isRolledBack?: boolean;
  withoutPlugins?(): Transaction;
  getExecutor(): { provideConnection<T>(consumer: (connection: object) => Promise<T>): Promise<T> };
}

/** What `db.transaction()` returns. */
interface TransactionBuilder {
  execute(work: (transaction: Transaction) => unknown, ...rest: unknown[]): unknown;
}

/** The state that a transaction shares with its copies, which methods such as `withSchema` create. */
interface TransactionState {
  hasEnded: boolean;
}

const trackedPrototypes = new WeakSet<object>();
const statesByTransaction = new WeakMap<object, TransactionState>();
/** For each connection, the state of the last tracked transaction that used it. */
const lastStateByConnection = new WeakMap<object, TransactionState>();

/**
 * Throws if a Kysely object is a transaction that has ended. Also starts to track all later transactions of the same
 * installed copy of Kysely.
 *
 * @throws {MuonError} `aborted`, if the object is a transaction that has ended.
 * @throws {TypeError} If this version of Kysely cannot be tracked.
 */
export function checkKysely(kysely: object): void {
  const transaction = kysely as Transaction;
  // Inspect a copy, because the program may pass a proxy. The copy is an instance of Kysely's own class, and shares the
  // state of the original.
  const transactionCopy = transaction.withoutPlugins?.();
  trackClassOf(transactionCopy ?? {});
  if (!transaction.isTransaction) return;
  if (!statesByTransaction.has(transactionCopy!)) markEndedIfConnectionReused(transaction);
  const state = statesByTransaction.get(transaction) ?? statesByTransaction.get(transactionCopy!);
  if (state?.hasEnded || transaction.isCommitted || transaction.isRolledBack) throw transactionEndedError();
}

/**
 * Marks an untracked transaction as ended if a tracked transaction is using its connection. Kysely provides the
 * connection either immediately, or at the latest before the transaction's next statement.
 */
function markEndedIfConnectionReused(transaction: Transaction): void {
  const markEnded = (): void => void statesByTransaction.set(transaction, { hasEnded: true });
  try {
    transaction.getExecutor().provideConnection((connection) => {
      if (lastStateByConnection.get(connection)?.hasEnded === false) markEnded();
      return Promise.resolve();
    }).catch(markEnded);
  } catch {
    // Recent versions of Kysely throw here if the transaction has ended.
    markEnded();
  }
}

/**
 * Whether the outbox already tracks the transactions of the installed copy of Kysely that this database or transaction
 * comes from.
 */
export function isKyselyTracked(kysely: object): boolean {
  return trackedPrototypes.has(basePrototypeOf((kysely as Transaction).withoutPlugins?.() ?? {}));
}

/**
 * Returns the most basic prototype that has the method `transaction`. The subclass for transactions cannot be used,
 * because it overrides that method to refuse nesting.
 */
function basePrototypeOf(kysely: object): object {
  let basePrototype = kysely;
  while ("transaction" in Object(Object.getPrototypeOf(basePrototype))) {
    basePrototype = Object.getPrototypeOf(basePrototype);
  }
  return basePrototype;
}

function trackClassOf(kysely: object): void {
  const basePrototype = basePrototypeOf(kysely);
  if (trackedPrototypes.has(basePrototype)) return;
  const transactionBuilder = (basePrototype as { transaction?(): TransactionBuilder }).transaction?.call(
    kysely,
  );
  const builderPrototype: Partial<TransactionBuilder> = Object.getPrototypeOf(transactionBuilder ?? {});
  const { execute } = builderPrototype;
  if (execute === undefined) {
    throw new TypeError("The outbox cannot tell when a transaction ends in this version of Kysely");
  }
  trackedPrototypes.add(basePrototype);
  builderPrototype.execute = function (this: TransactionBuilder, work, ...rest): unknown {
    return execute.call(this, (transaction) => runTracked(transaction, work), ...rest);
  };
}

async function runTracked(
  transaction: Transaction,
  work: (transaction: Transaction) => unknown,
): Promise<unknown> {
  const state: TransactionState = { hasEnded: false };
  statesByTransaction.set(transaction, state);
  trackCopies(Object.getPrototypeOf(transaction));
  await transaction.getExecutor().provideConnection((connection) =>
    Promise.resolve(lastStateByConnection.set(connection, state))
  );
  try {
    return await work(transaction);
  } finally {
    state.hasEnded = true;
  }
}

/**
 * Wraps all methods of a transaction's class, so that each copy of a transaction shares the state of the original. All
 * methods are wrapped because the methods that create copies differ between versions of Kysely.
 */
function trackCopies(prototype: Record<string, unknown>): void {
  if (trackedPrototypes.has(prototype)) return;
  trackedPrototypes.add(prototype);
  for (const [name, { value: method }] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
    if (typeof method !== "function" || name === "constructor") continue;
    prototype[name] = function (this: object, ...args: unknown[]): unknown {
      const result = method.apply(this, args);
      const state = statesByTransaction.get(this);
      if (state !== undefined && result?.isTransaction === true) statesByTransaction.set(result, state);
      return result;
    };
  }
}
