/**
 * Discards the plans of prepared statements from time to time. The server keeps a plan until the table is next analyzed,
 * and a plan that was made for a small table scans all rows, however large the table has become.
 *
 * @module
 */

/** The number of prepared statements that a pool runs before the server plans them again. */
const PLAN_USES = 1_000;
/** How often a pool then tries to reach all connections that have such plans. */
const DISCARD_ROUNDS = 20;

/** The connections whose plans are old. Connections are named by the ids that the server has given them. */
interface Stale {
  /** The connections that no `DISCARD` has reached yet. */
  readonly connections: Set<number>;
  /** How many statements a round sends: one for each connection that was in use. */
  readonly statements: number;
  rounds: number;
  isDiscarding: boolean;
}

/** The plans that the connections of one pool keep. */
export class KeptPlans {
  readonly #discard: () => Promise<number>;
  /** The prepared statements since the plans were last discarded: their number, and the connections that ran them. */
  #used = { count: 0, connections: new Set<number>() };
  #stale: Stale | undefined;

  /** @param discard Sends `DISCARD PLANS` on a connection that the pool chooses, and returns that connection. */
  constructor(discard: () => Promise<number>) {
    this.#discard = discard;
  }

  /** Reports that a connection has completed a prepared statement. */
  used(connection: number): void {
    const { connections } = this.#used;
    connections.add(connection);
    if (++this.#used.count >= PLAN_USES) {
      this.#used = { count: 0, connections: new Set() };
      this.#stale = { connections, statements: connections.size, rounds: 0, isDiscarding: false };
    }
    // The pool passes over a busy connection, so the best time for another round is when that connection has answered.
    if (this.#stale?.connections.has(connection)) void this.#runRound(this.#stale);
  }

  async #runRound(stale: Stale): Promise<void> {
    if (stale.isDiscarding || stale.rounds === DISCARD_ROUNDS) return;
    stale.isDiscarding = true;
    stale.rounds++;
    try {
      const reached = await Promise.all(Array.from({ length: stale.statements }, () => this.#discard()));
      for (const connection of reached) stale.connections.delete(connection);
    } catch {
      // The failure concerns no caller, and a server in trouble needs no further statements.
      stale.connections.clear();
    }
    stale.isDiscarding = false;
  }
}
