/**
 * Notices an effect that escapes the function of a transaction. The async context tells the function's code from other work
 * that its handler does meanwhile.
 *
 * @module
 */

import type { Logger } from "../system/log.ts";

/** The part of an `AsyncLocalStorage` that is used here. */
export interface AsyncVariable {
  /** Returns the value of the current async context. */
  getStore(): OpenTransaction | undefined;
  /** Runs a function with a value. */
  run<R>(value: OpenTransaction, work: () => R): R;
}

/** What transactions need of the runtime. */
export interface TransactionSupport {
  /** Returns `undefined` if the runtime has no async contexts. */
  readonly createVariable: () => AsyncVariable | undefined;
  /**
   * Keeps unhandled rejections with an error from ending the process, until the returned function is called.
   *
   * @default {they have their usual effect}
   */
  readonly ignoreRejection?: (error: unknown) => () => void;
}

/** A transaction, as the code of its function sees it. */
export interface OpenTransaction {
  /** Whether the function has ended. A timer that the function has set keeps its async context. */
  readonly hasEnded: boolean;
}

/** What escapes a transaction. */
export interface EscapedEffect {
  /** Names the effect: `a write to orders`. */
  readonly effect: string;
  /** Shows how to make the effect a part of the transaction. */
  readonly cure: string;
  /** The context of the handler, whose log names the method and the trace. */
  readonly context: { readonly log: Logger } | undefined;
}

/** Number of stacks after which a log may get the same warning again. */
const MAX_STACKS = 1_000;

/** Created by the first transaction, because Bun and Node 22 run every promise slower from then on. */
let current: AsyncVariable | undefined;
let support: TransactionSupport | undefined;
const loggedStacks = /* @__PURE__ */ new WeakMap<Logger, Set<unknown>>();

/** Each adapter calls this, because a transaction learns its platform only when its function uses a bucket. */
export function supportTransactions(given: TransactionSupport): void {
  support = { ...support, ...given };
}

/**
 * Takes the error of an operation whose transaction fails anyway, and so tells its caller. Nobody awaits the async callback
 * of a `forEach`, so that error would end the process.
 *
 * @returns A function after which the error has its usual effect again.
 */
export function ignoreAfterFailure(error: unknown): (() => void) | undefined {
  return support?.ignoreRejection?.(error);
}

/** Runs the function of a transaction. A Worker without `nodejs_compat` has no async contexts, and notices nothing. */
export function withinTransaction<R>(transaction: OpenTransaction, work: () => R): R {
  current ??= support?.createVariable();
  return current === undefined ? work() : current.run(transaction, work);
}

/** Returns the transaction whose function runs the current code. */
export function openTransaction(): OpenTransaction | undefined {
  return current?.getStore();
}

/** Warns of an effect, once for each place in the program. Call it before any `await`, so that the stack shows that place. */
export function warnOfEscape(
  transaction: OpenTransaction,
  { effect, cure, context }: EscapedEffect,
  log: Logger,
): void {
  if (transaction.hasEnded) return;
  const error = new Error(`The function of a transaction has begun ${effect} without tx`);
  const logged = loggedStacks.get(log) ?? new Set();
  // The frames of the event loop differ from run to run.
  const place = error.stack?.replaceAll(/\n.*\b(?:node|native|ext):.*/g, "");
  if (logged.has(place)) return;
  if (logged.size === MAX_STACKS) logged.clear();
  loggedStacks.set(log, logged.add(place));
  (context?.log ?? log).warn(
    `${effect} escapes its transaction: a conflict repeats it, and a failure does not undo it. ${cure}`,
    {
      error,
    },
  );
}
