/**
 * Keeps the order of concurrent calls within a transaction of PostgreSQL.
 *
 * Before its change, a call needs one statement or several: it may have to find the tables, or to lock timers. So a later
 * call could be ready first. A call waits only until the earlier calls are ready too, and not for the results of their
 * changes, so a client can still send all changes in one round trip.
 *
 * @module
 */

/** The calls of one outbox that are not ready for their change yet. */
export class CallOrder {
  /** By the id of the transaction, because a layer of the program may pass one object for all its transactions. */
  readonly #lastCalls = new Map<string, Promise<unknown>>();

  /**
   * Settles as `ready` does, but only after the earlier calls of the transaction. If an earlier call fails meanwhile, this
   * rejects with the same error: the program may be rolling back to a savepoint, and a later change would outlast that.
   */
  async inTurn<T>(transaction: string, ready: Promise<T>): Promise<T> {
    const earlier = this.#lastCalls.get(transaction);
    const turn = Promise.allSettled([earlier, ready]).then(() => earlier).then(() => ready);
    this.#lastCalls.set(transaction, turn);
    try {
      return await turn;
    } finally {
      if (this.#lastCalls.get(transaction) === turn) this.#lastCalls.delete(transaction);
    }
  }
}
