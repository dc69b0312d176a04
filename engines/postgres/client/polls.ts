/**
 * Merges the polls of an idle process into one statement.
 *
 * A poll nearly always finds nothing. So it first tests a condition that says whether it would find something.
 * Conditions that are tested at about the same time become the columns of one `SELECT`. If that statement fails or is
 * slow, each poll runs its own statement, so that it is affected only by its own errors and locks.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";

/**
 * How long a condition waits for other conditions to merge with, in ms. Timers for the same moment do not fire exactly
 * together.
 */
const GATHER_DELAY = 4;
/**
 * How long the polls wait for the merged statement, in ms. `billed` applies to a database that bills each statement,
 * which may be far away.
 */
const MERGED_QUERY_TIMEOUT = { usual: 100, billed: 500 } as const;

/** Runs a statement. */
export type Query = (statement: string, parameters: readonly unknown[]) => Promise<Record<string, unknown>[]>;

/** An SQL expression without side effects, and the values of its `$1`, `$2` and so on. */
export type Condition = readonly [sql: string, parameters: readonly unknown[]];

interface PendingCondition {
  readonly condition: Condition;
  readonly answer: (mayHold: boolean) => void;
}

/**
 * The poll mergers that the sessions of a process share, by the process's clock and then by login. Unlike the values of
 * `sharedBy`, they stay apart from those of another copy of muon.
 */
const SHARED_POLLS = new WeakMap<Clock, Map<string, PostgresPolls>>();

/** Collects the conditions of polls, and evaluates them together in one statement. */
export class PostgresPolls {
  readonly #clock: Clock;
  #pendingConditions: PendingCondition[] = [];
  /**
   * Whether a merged statement is overdue. No further merged statement is sent in the meantime, so that a locked table
   * blocks only one connection.
   */
  #isStuck = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the instance that all sessions of a process share if their table names refer to the same tables. */
  static shared(clock: Clock, login: string): PostgresPolls {
    const pollsByLogin = SHARED_POLLS.get(clock) ?? new Map<string, PostgresPolls>();
    if (!pollsByLogin.has(login)) SHARED_POLLS.set(clock, pollsByLogin.set(login, new PostgresPolls(clock)));
    return pollsByLogin.get(login)!;
  }

  /**
   * Resolves with `false` only if the server has confirmed that the condition is false. Never rejects.
   *
   * @param query Sends the merged statement, if this condition is the first of its batch.
   */
  mayHold(condition: Condition, query: Query): Promise<boolean> {
    // Do not merge on a virtual clock, which stands still while a test waits for the result.
    if (this.#isStuck || this.#clock.virtual) return Promise.resolve(true);
    return new Promise((resolve) => {
      if (this.#pendingConditions.push({ condition, answer: resolve }) > 1) return;
      this.#clock.after(GATHER_DELAY, () => void this.#evaluatePendingConditions(query), {
        background: false,
      });
    });
  }

  async #evaluatePendingConditions(query: Query): Promise<void> {
    const pendingConditions = this.#pendingConditions;
    this.#pendingConditions = [];
    let isOverdue = false;
    const timer = this.#clock.after(
      this.#clock.savesStatements ? MERGED_QUERY_TIMEOUT.billed : MERGED_QUERY_TIMEOUT.usual,
      () => {
        this.#isStuck = isOverdue = true;
        for (const { answer: resolve } of pendingConditions) resolve(true);
      },
    );
    const [row] = await query(...selectStatementOf(pendingConditions.map(({ condition }) => condition)))
      .catch(
        (): never[] => [],
      );
    timer.cancel();
    if (isOverdue) this.#isStuck = false;
    for (const [index, { answer: resolve }] of pendingConditions.entries()) {
      resolve(row?.[`holds${index}`] !== false);
    }
  }
}

function selectStatementOf(conditions: readonly Condition[]): Parameters<Query> {
  const allParameters: unknown[] = [];
  const columnExpressions = conditions.map(([sql, parameters], index) => {
    const renumberedSql = sql.replaceAll(
      /\$(\d+)/g,
      (_, number) => `$${Number(number) + allParameters.length}`,
    );
    allParameters.push(...parameters);
    return `(${renumberedSql}) AS holds${index}`;
  });
  return [`SELECT ${columnExpressions.join(",\n")}`, allParameters];
}
