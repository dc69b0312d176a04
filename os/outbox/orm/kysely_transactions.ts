/**
 * Keeps events out of transactions of Kysely that have ended.
 *
 * In Kysely 0.27 and early releases of 0.28, a transaction's object keeps its connection after the pool has given that
 * connection to the next caller. In SQLite, the outbox writes past Kysely, so no version can refuse the event. Neither
 * the server nor the object shows whose transaction is open, so the outbox wraps `execute` of `db.transaction()`.
 *
 * @module
 */

import { transactionHasEnded } from "../sql/writer.ts";

/** A transaction, or a database. Only what `db.startTransaction()` returns has `isCommitted` and `isRolledBack`. */
interface Transaction {
  readonly isTransaction: boolean;
  readonly isCommitted?: boolean;
  readonly isRolledBack?: boolean;
  withoutPlugins?(): Transaction;
  getExecutor(): { provideConnection<T>(consumer: (connection: object) => Promise<T>): Promise<T> };
}

/** What `db.transaction()` returns. */
interface Builder {
  execute(work: (transaction: Transaction) => unknown, ...rest: unknown[]): unknown;
}

/** What a transaction shares with the copies that methods such as `withSchema` make. */
interface State {
  hasEnded: boolean;
}

const trackedClasses = new WeakSet<object>();
const states = new WeakMap<object, State>();
/** For each connection, the last tracked transaction that has had it. */
const holders = new WeakMap<object, State>();

/**
 * Checks a database or a transaction, and tracks the later transactions of its copy of Kysely.
 *
 * @throws {MuonError} `aborted`, if it is a transaction that has ended.
 * @throws {TypeError} If this version of Kysely cannot be tracked.
 */
export function checkKysely(given: object): void {
  const transaction = given as Transaction;
  // The program may pass a proxy. A copy is an object of Kysely's own class, and has the state of the original.
  const copy = transaction.withoutPlugins?.();
  trackClassOf(copy ?? {});
  if (!transaction.isTransaction) return;
  if (!states.has(copy!)) checkHolder(transaction);
  const state = states.get(transaction) ?? states.get(copy!);
  if (state?.hasEnded || transaction.isCommitted || transaction.isRolledBack) throw transactionHasEnded();
}

/**
 * A transaction that is not tracked has ended if a tracked one has its connection. Kysely provides the connection at
 * once, or else before the transaction's next statement.
 */
function checkHolder(transaction: Transaction): void {
  const noteEnd = (): void => void states.set(transaction, { hasEnded: true });
  try {
    transaction.getExecutor().provideConnection((connection) => {
      if (holders.get(connection)?.hasEnded === false) noteEnd();
      return Promise.resolve();
    }).catch(noteEnd);
  } catch {
    // Recent versions refuse a transaction that has ended.
    noteEnd();
  }
}

/** Whether the transactions of the copy of Kysely to which a database or a transaction belongs are tracked. */
export function isKyselyTracked(given: object): boolean {
  return trackedClasses.has(baseOf((given as Transaction).withoutPlugins?.() ?? {}));
}

/** A transaction overrides `transaction` to refuse nesting, so the method comes from the first class that has it. */
function baseOf(given: object): object {
  let base = given;
  while ("transaction" in Object(Object.getPrototypeOf(base))) base = Object.getPrototypeOf(base);
  return base;
}

function trackClassOf(given: object): void {
  const base = baseOf(given);
  if (trackedClasses.has(base)) return;
  const builder = (base as { transaction?(): Builder }).transaction?.call(given);
  const prototype: Partial<Builder> = Object.getPrototypeOf(builder ?? {});
  const { execute } = prototype;
  if (execute === undefined) {
    throw new TypeError("The outbox cannot tell when a transaction ends in this version of Kysely");
  }
  trackedClasses.add(base);
  prototype.execute = function (this: Builder, work, ...rest): unknown {
    return execute.call(this, (transaction) => runTracked(transaction, work), ...rest);
  };
}

async function runTracked(
  transaction: Transaction,
  work: (transaction: Transaction) => unknown,
): Promise<unknown> {
  const state: State = { hasEnded: false };
  states.set(transaction, state);
  trackCopies(Object.getPrototypeOf(transaction));
  await transaction.getExecutor().provideConnection((connection) =>
    Promise.resolve(holders.set(connection, state))
  );
  try {
    return await work(transaction);
  } finally {
    state.hasEnded = true;
  }
}

/** Gives the copies of a transaction its state. Versions differ in the methods that make copies. */
function trackCopies(prototype: Record<string, unknown>): void {
  if (trackedClasses.has(prototype)) return;
  trackedClasses.add(prototype);
  for (const [name, { value: method }] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
    if (typeof method !== "function" || name === "constructor") continue;
    prototype[name] = function (this: object, ...args: unknown[]): unknown {
      const result = method.apply(this, args);
      const state = states.get(this);
      if (state !== undefined && result?.isTransaction === true) states.set(result, state);
      return result;
    };
  }
}
