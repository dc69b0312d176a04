/**
 * Detects side effects that the function of a transaction causes outside the transaction. The async context
 * distinguishes the function's code from other work that the same handler does concurrently.
 *
 * @module
 */

import type { Logger } from "../system/log.ts";

/** The part of an `AsyncLocalStorage` that is used here. */
export interface AsyncVariable {
  /** Returns the value of the current async context. */
  getStore(): OpenTransaction | undefined;
  /** Runs a function in an async context that has the given value. */
  run<R>(value: OpenTransaction, work: () => R): R;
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

/** A side effect that the function of a transaction causes outside the transaction. */
export interface EscapedEffect {
  /** Describes the effect for the warning, such as `a write to orders`. */
  readonly effect: string;
  /** Advice on how to make the effect part of the transaction. */
  readonly cure: string;
  /** The context of the handler, whose log names the method and the trace. */
  readonly context: { readonly log: Logger } | undefined;
}

/**
 * The maximum number of stacks that are remembered for each logger. After that many, the same warning may be logged
 * again.
 */
const MAX_STACKS = 1_000;

/**
 * The async context variable that holds the open transaction. The first transaction creates it, because Bun and Node 22
 * run every promise more slowly once it exists.
 */
let transactionVariable: AsyncVariable | undefined;
let transactionSupport: TransactionSupport | undefined;
const loggedCallSitesByLogger = /* @__PURE__ */ new WeakMap<Logger, Set<unknown>>();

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

/**
 * Warns that a side effect happens outside its transaction, once for each location in the program. Call this function
 * before any `await`, so that the stack shows that location.
 */
export function warnOfEscape(
  transaction: OpenTransaction,
  { effect, cure, context }: EscapedEffect,
  log: Logger,
): void {
  if (transaction.hasEnded) return;
  const error = new Error(`The function of a transaction has begun ${effect} without tx`);
  const loggedCallSites = loggedCallSitesByLogger.get(log) ?? new Set();
  // Remove the runtime's own frames before comparing stacks, because the frames of the event loop differ from run to
  // run. Remove the awaiting frames, too: a stack has a limited length, so their number depends on the runtime's frames.
  const callSite = error.stack?.replaceAll(/\n.*(?:\b(?:node|native|ext):| at async ).*/g, "");
  if (loggedCallSites.has(callSite)) return;
  if (loggedCallSites.size === MAX_STACKS) loggedCallSites.clear();
  loggedCallSitesByLogger.set(log, loggedCallSites.add(callSite));
  (context?.log ?? log).warn(
    `${effect} escapes its transaction: a conflict repeats it, and a failure does not undo it. ${cure}`,
    {
      error,
    },
  );
}
