/**
 * Refuses side effects that the function of a transaction causes outside the transaction. The async context
 * distinguishes the function's code from other work that the same handler does concurrently.
 *
 * @module
 */

/** The part of an `AsyncLocalStorage` that is used here. */
export interface AsyncVariable {
  /** Returns the value of the current async context. */
  getStore(): OpenTransaction | undefined;
  /** Runs a function in an async context that has the given value. */
  run<R>(value: OpenTransaction | undefined, work: () => R): R;
}

/** What transactions need of the runtime. */
export interface TransactionSupport {
  /** Creates the async context variable. Returns `undefined` if the runtime has no async contexts. */
  readonly createVariable: () => AsyncVariable | undefined;
  /**
   * Prevents unhandled rejections with the given error from ending the process, until the returned function is called.
   *
   * @default {they have their usual effect}
   */
  readonly ignoreRejection?: (error: unknown) => () => void;
}

/** A transaction, as the code of its function sees it. */
export interface OpenTransaction {
  /**
   * Whether the transaction's function has ended. Code may still see the transaction after that, because a timer that
   * the function has set keeps its async context.
   */
  readonly hasEnded: boolean;
}

/**
 * The async context variable that holds the open transaction. The first transaction creates it, because Bun runs every
 * promise more slowly once it exists.
 */
let transactionVariable: AsyncVariable | undefined;
let transactionSupport: TransactionSupport | undefined;

/**
 * Registers what transactions need of the runtime. Each platform adapter calls this in advance, because a transaction
 * finds out its platform only when its function uses a bucket.
 */
export function supportTransactions(runtimeSupport: TransactionSupport): void {
  transactionSupport = { ...transactionSupport, ...runtimeSupport };
}

/**
 * Prevents an unhandled rejection with this error from ending the process. It is for the error of an operation whose
 * transaction fails anyway, and so reports the failure to its caller. Such an error may be unhandled, because nobody
 * awaits the async callback of a `forEach`.
 *
 * @returns A function that restores the usual handling of the error.
 */
export function ignoreAfterFailure(error: unknown): (() => void) | undefined {
  return transactionSupport?.ignoreRejection?.(error);
}

/**
 * Runs the function of a transaction in an async context that holds the transaction. A Worker without `nodejs_compat`
 * has no async contexts, so it cannot detect effects outside the transaction.
 */
export function withinTransaction<R>(transaction: OpenTransaction, work: () => R): R {
  transactionVariable ??= transactionSupport?.createVariable();
  return transactionVariable === undefined ? work() : transactionVariable.run(transaction, work);
}

/** Returns the transaction whose function is running the current code, if there is one. */
export function openTransaction(): OpenTransaction | undefined {
  return transactionVariable?.getStore();
}

/** Runs a function that is no part of the current transaction's function, such as the handler of a call. */
export function outsideOfTransaction<R>(work: () => R): R {
  return openTransaction() === undefined ? work() : transactionVariable!.run(undefined, work);
}

/**
 * Refuses a side effect that the function of a transaction causes without `tx`. Call this before any `await`.
 *
 * @param effect Describes the effect, such as `write to orders`.
 * @param cure Says what to do instead.
 * @throws {TypeError} If the function of `transaction` is running.
 */
export function refuseInTransaction(
  effect: string,
  cure: string,
  transaction: OpenTransaction | undefined = openTransaction(),
): void {
  if (transaction === undefined || transaction.hasEnded) return;
  throw new TypeError(
    `The function of a transaction cannot ${effect} without tx, because each conflict would repeat that. ${cure}`,
  );
}
