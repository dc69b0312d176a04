/**
 * The interface between the shared code of all SQL outboxes and a specific database.
 *
 * @module
 */

import type { EventName } from "../outbox_entries.ts";
import type { EventColumns, Row, Statement } from "./rows.ts";

/** The maximum number of rows that one statement changes or counts. */
export const ROWS_PER_STATEMENT = 1_000;

/** An `UPDATE` of the rows of `muon_outbox` that meet a condition. */
export interface RowUpdate {
  /** The assignments of the `SET` clause. */
  readonly set: string;
  /** The `WHERE` condition. A row must no longer meet it after the update, because the update is repeated page by page. */
  readonly where: string;
  /** The values of the parameters `$1`, `$2`… */
  readonly values: readonly unknown[];
}

/** The statements that store and read the ids of brokers. */
export interface BrokerIdStatements {
  /** The SQL condition that a row of `muon_handled` does not store a broker's id. */
  readonly isNotBrokerIdRow: string;
  /** Returns the query that selects a broker's stored id, as the column `id`. */
  select(broker: string): Statement;
  /** Returns the statements that store a broker's id, and replace any id that was stored before. */
  replace(broker: string, id: string): readonly Statement[];
}

/** The SQL expressions that differ between databases. */
export interface SqlExpressions {
  /** The expression for a row's mark: the column `refused`, compared byte by byte. */
  readonly mark: string;
  /** The expression for the column `body`, in the format that {@link SqlTable.read} converts to bytes. */
  readonly body: string;
  /**
   * The expression for the time at which a row of `muon_outbox` was inserted, in ms since the epoch. It is `NULL` if
   * the database does not store that time.
   */
  readonly insertedAt: string;
  /** The first column of the primary key of `muon_handled`. */
  readonly handledKey: string;
  /**
   * The expression that converts $1, a time in ms since the epoch, to the format of the column `time` of
   * `muon_handled`.
   */
  readonly handledTime: string;
  /**
   * The name of the SQL function that returns the position of its second argument in its first argument. It counts from
   * 1, and returns 0 if there is no match.
   */
  readonly indexOf: string;
  /** The statements that store and read the ids of brokers. */
  readonly brokerIds: BrokerIdStatements;
  /**
   * Returns an expression for the column `key` of a table, chosen so that the database runs the subquery of an `IN` on
   * it only once.
   */
  keyIn(table: string): string;
  /** Returns the assignments of an `UPDATE` that set the columns `key` and `body`. `parameter` is as for `isOneOf`. */
  setKeyAndBody(content: Pick<EventColumns, "key" | "body">, parameter: (value: unknown) => string): string;
  /** Returns the expression to write after `LIMIT` in a query that reads the first rows of an index. */
  limit(count: number): string;
  /**
   * Returns the SQL condition that a column equals one of `texts`. The callback `parameter` registers a value, and
   * returns its placeholder, such as `$1`.
   */
  isOneOf(column: string, texts: readonly string[], parameter: (value: string) => string): string;
}

/** Access to the tables of an outbox, outside of the program's transactions. */
export interface SqlTable {
  /** The namespace of the process. Other namespaces may use the same tables. */
  readonly namespace: string | undefined;
  /** The SQL expressions for this kind of database. */
  readonly sql: SqlExpressions;
  /** Runs a query. */
  read(statement: Statement): Promise<readonly Row[]>;
  /** Applies an update to at most one page of rows. Returns the number of changed rows. */
  updatePage(update: RowUpdate): Promise<number>;
  /** Deletes the row of `muon_outbox` at a position, if it still has this mark. Returns whether it did. */
  deleteRow(position: string, mark: string): Promise<boolean>;
  /** Lets other work run between two pages. */
  pause(): Promise<void> | void;
  /**
   * Returns a value that changes whenever muon cancels or replaces the timer; `undefined` if no such change is
   * recorded.
   */
  lastChangeOf(timer: EventName): Promise<string | undefined>;
  /**
   * Records that muon has changed a timer. This changes the result of `lastChangeOf`, so that no relay mistakes the
   * timer for lost.
   *
   * @param dueAt The timer's new due time, in ms since the epoch. @default {it is not postponed}
   */
  recordTimerChange(timer: EventName, dueAt?: number): Promise<void>;
}

/** Returns the statement for {@link SqlTable.updatePage} in PostgreSQL and SQLite. It returns the changed rows. */
export function pageUpdateOf({ set, where, values }: RowUpdate, { mark }: SqlExpressions): Statement {
  return [
    `UPDATE muon_outbox SET ${set} WHERE position IN (SELECT position FROM muon_outbox WHERE ${where}
      ORDER BY ${mark}, position LIMIT ${ROWS_PER_STATEMENT}) AND ${where} RETURNING position`,
    ...values,
  ];
}

/** Repeats an update until it changes less than a full page. Returns the total number of changed rows. */
export async function updateAll(table: SqlTable, update: RowUpdate): Promise<number> {
  for (let totalChangedCount = 0;; await table.pause()) {
    const changedCount = await table.updatePage(update);
    totalChangedCount += changedCount;
    if (changedCount < ROWS_PER_STATEMENT) return totalChangedCount;
  }
}
