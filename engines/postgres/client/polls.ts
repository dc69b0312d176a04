/**
 * Merges the polls of an idle process into one statement.
 *
 * A poll nearly always finds nothing. So it first asks whether it would find something, and the questions of one moment
 * become the columns of one `SELECT`. If that statement fails or is slow, each poll runs its own statement, and so meets
 * only its own errors and locks.
 *
 * @module
 */

import { savesStatements } from "../../../runtime/system/beat.ts";
import type { Clock } from "../../../runtime/system/clock.ts";

/** How long a question waits for others, in ms. Timers for the same moment do not fire quite together. */
const GATHER = 4;
/** How long questions wait for their statement, in ms. A database that bills each statement may be far away. */
const SLOW = { usual: 100, billed: 500 } as const;

/** Runs a statement. */
export type Query = (statement: string, parameters: readonly unknown[]) => Promise<Record<string, unknown>[]>;

/** An SQL expression without side effects, and the values of its `$1`, `$2` and so on. */
export type Condition = readonly [sql: string, parameters: readonly unknown[]];

interface Question {
  readonly condition: Condition;
  readonly answer: (mayHold: boolean) => void;
}

/** The polls that each process shares among its sessions, by login. */
const SHARED = new WeakMap<Clock, Map<string, PostgresPolls>>();

/** Collects questions, and asks them together. */
export class PostgresPolls {
  readonly #clock: Clock;
  #questions: Question[] = [];
  /** Whether a statement is overdue. No other is sent meanwhile, so that a locked table blocks only one connection. */
  #isStuck = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the polls for all sessions of a process in which the same names mean the same tables. */
  static shared(clock: Clock, login: string): PostgresPolls {
    const all = SHARED.get(clock) ?? new Map<string, PostgresPolls>();
    if (!all.has(login)) SHARED.set(clock, all.set(login, new PostgresPolls(clock)));
    return all.get(login)!;
  }

  /**
   * Resolves with `false` only if the server has said that a condition is false. Never rejects.
   *
   * @param query Sends the statement, if this is its first question.
   */
  mayHold(condition: Condition, query: Query): Promise<boolean> {
    // A virtual clock stands still while a test waits for the answer.
    if (this.#isStuck || this.#clock.virtual) return Promise.resolve(true);
    return new Promise((answer) => {
      if (this.#questions.push({ condition, answer }) > 1) return;
      this.#clock.after(GATHER, () => void this.#ask(query), { background: false });
    });
  }

  async #ask(query: Query): Promise<void> {
    const questions = this.#questions;
    this.#questions = [];
    let isOverdue = false;
    const timer = this.#clock.after(savesStatements(this.#clock) ? SLOW.billed : SLOW.usual, () => {
      this.#isStuck = isOverdue = true;
      for (const { answer } of questions) answer(true);
    });
    const [row] = await query(...selectOf(questions.map(({ condition }) => condition))).catch(
      (): never[] => [],
    );
    timer.cancel();
    if (isOverdue) this.#isStuck = false;
    for (const [at, { answer }] of questions.entries()) answer(row?.[`holds${at}`] !== false);
  }
}

function selectOf(conditions: readonly Condition[]): Parameters<Query> {
  const all: unknown[] = [];
  const columns = conditions.map(([sql, parameters], at) => {
    const renumbered = sql.replaceAll(/\$(\d+)/g, (_, number) => `$${Number(number) + all.length}`);
    all.push(...parameters);
    return `(${renumbered}) AS holds${at}`;
  });
  return [`SELECT ${columns.join(",\n")}`, all];
}
