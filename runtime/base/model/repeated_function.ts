/**
 * Refuses the side effects of a function that muon may repeat: that of `transaction`, `update` or `rewrite`. The async
 * context distinguishes the function's code from other work that the same handler does concurrently.
 *
 * @module
 */

import { isPromise } from "../util/async.ts";

/** The part of an `AsyncLocalStorage` that is used here. */
export interface AsyncVariable {
  /** Returns the value of the current async context. */
  getStore(): EnclosingFunctions | undefined;
  /** Runs a function in an async context that has the given value. */
  run<R>(value: EnclosingFunctions | undefined, work: () => R): R;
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

/** One run of a function that muon may repeat. */
export interface RepeatedFunction {
  /** What has called the function, as error messages name it. */
  readonly caller: "a transaction" | "update" | "rewrite";
  /**
   * Whether the function has ended. Code may still see the function after that, because a timer that the function has
   * set keeps its async context.
   */
  readonly hasEnded: boolean;
}

/** The functions that enclose the current code, the innermost first. */
type EnclosingFunctions = readonly RepeatedFunction[];

/**
 * The async context variable that holds the enclosing functions. The first such function creates it, because Bun runs
 * every promise more slowly once it exists.
 */
let variable: AsyncVariable | undefined;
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
 * Runs a function that muon may repeat, in an async context that says so. A Worker without `nodejs_compat` has no async
 * contexts, so it cannot detect the function's side effects.
 */
export function withinRepeatedFunction<R>(repeated: RepeatedFunction, work: () => R): R {
  variable ??= transactionSupport?.createVariable();
  if (variable === undefined) return work();
  const outerFunctions = variable.getStore()?.filter(({ hasEnded }) => !hasEnded) ?? [];
  return variable.run([repeated, ...outerFunctions], work);
}

/** Calls the user's function of `update` or `rewrite`. Its side effects are refused until it has its result. */
export function callRepeatedFunction(caller: "update" | "rewrite", work: () => unknown): unknown {
  const repeated = { caller, hasEnded: false };
  const end = (): void => void (repeated.hasEnded = true);
  let result: unknown;
  try {
    result = withinRepeatedFunction(repeated, work);
    return isPromise(result) ? Promise.resolve(result).finally(end) : result;
  } finally {
    if (!isPromise(result)) end();
  }
}

/** Runs code that is no part of the enclosing functions, such as the handler of a call. */
export function outsideOfRepeatedFunction<R>(work: () => R): R {
  return variable?.getStore() === undefined ? work() : variable.run(undefined, work);
}

/**
 * Refuses a write, an event or a change of a run in a function that muon may repeat. Call this before any `await`.
 *
 * @param effect Describes the effect, such as `write to orders`.
 * @param cure Says what to do instead.
 * @param transaction The transaction that commits the effect, and so discards it when its own function is repeated.
 * @throws {TypeError} If the current code is a part of any other such function.
 */
export function refuseRepeatedEffect(
  effect: string,
  cure = "Do that afterwards",
  transaction?: RepeatedFunction,
): void {
  const caller = variable?.getStore()?.find((other) => other !== transaction && !other.hasEnded)?.caller;
  if (caller === undefined) return;
  throw new TypeError(
    `The function of ${caller} cannot ${effect}${caller === "a transaction" ? " without tx" : ""}, ` +
      `because muon may run that function again. ${cure}`,
  );
}

/**
 * Refuses a read that bypasses the enclosing transaction, because it looks protected and is not.
 *
 * @param transaction The transaction through which the bucket is read.
 * @throws {TypeError} If the current code is a part of the function of any other transaction.
 */
export function refuseUnprotectedRead(bucket: string, transaction?: RepeatedFunction): void {
  const isBypassed = (other: RepeatedFunction): boolean =>
    other.caller === "a transaction" && other !== transaction && !other.hasEnded;
  if (!variable?.getStore()?.some(isBypassed)) return;
  throw new TypeError(
    `The function of a transaction cannot read ${bucket} without tx, because the commit would not notice a change. ` +
      "Read with tx.use(bucket).get(key), or before the transaction. To join a transaction, call transaction(tx, …)",
  );
}
