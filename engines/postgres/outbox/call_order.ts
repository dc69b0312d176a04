/**
 * Preserves the order of concurrent outbox calls within one PostgreSQL transaction.
 *
 * Before a call can write, it runs one or more preparatory statements: it may have to find the tables, or to lock
 * timers. So a later call could be ready before an earlier call. Each call therefore waits until the earlier calls are
 * ready too. It does not wait for the results of their writes, so a client can still send all writes in one round trip.
 *
 * @module
 */

/** Tracks the calls of one outbox that are still preparing their write, and lets them proceed in call order. */
export class CallOrder {
  /**
   * The last call of each transaction, by transaction id. The transaction's object cannot be the key, because a custom
   * database layer may pass the same object for all its transactions.
   */
  readonly #lastCallByTransaction = new Map<string, Promise<unknown>>();

  /**
   * Settles with the result of `ready`, but only after the transaction's earlier calls are ready. If an earlier call
   * fails in the meantime, this call rejects with the same error. The program may then be rolling back to a savepoint,
   * and a later write would survive that rollback.
   */
  async inTurn<T>(transaction: string, ready: Promise<T>): Promise<T> {
    const previousCall = this.#lastCallByTransaction.get(transaction);
    const orderedReady = Promise.allSettled([previousCall, ready]).then(() => previousCall).then(() => ready);
    this.#lastCallByTransaction.set(transaction, orderedReady);
    try {
      return await orderedReady;
    } finally {
      if (this.#lastCallByTransaction.get(transaction) === orderedReady) {
        this.#lastCallByTransaction.delete(transaction);
      }
    }
  }
}
