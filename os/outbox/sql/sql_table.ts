/**
 * What the parts that all SQL outboxes share need of a database.
 *
 * @module
 */

import type { EventName } from "../outbox_entries.ts";
import type { Row, Statement } from "./rows.ts";

/** Number of rows that one statement changes or counts. */
export const PAGE = 1_000;

/** A change of the rows that meet a condition, with the values of its `$1`, `$2`… */
export interface Update {
  /** The assignments. */
  readonly set: string;
  /** The condition, which no changed row meets. */
  readonly where: string;
  /** The values. */
  readonly values: readonly unknown[];
}

/** The statements that note the ids of brokers. */
export interface NoteStatements {
  /** The condition that a row of `muon_handled` is no note. */
  readonly isNoNote: string;
  /** Returns the query for the id that is noted for a broker, as the column `id`. */
  select(broker: string): Statement;
  /** Returns the statements that note an id, in place of any other. */
  replace(broker: string, id: string): readonly Statement[];
}

/** The expressions that differ between databases. */
export interface Expressions {
  /** The column `refused`, compared byte by byte. */
  readonly mark: string;
  /** The column `body`, in the form that `read` turns into bytes. */
  readonly body: string;
  /** When a row of `muon_outbox` was inserted, in ms since the epoch, or `NULL`. */
  readonly inserted: string;
  /** The first column of the key of `muon_handled`. */
  readonly handledKey: string;
  /** The time $1, given in ms since the epoch, in the form of the column `time` of `muon_handled`. */
  readonly handledTime: string;
  /** The name of the function that finds its second argument in its first. It counts from 1, and returns 0 for none. */
  readonly indexOf: string;
  /** The statements for the ids of brokers. */
  readonly notes: NoteStatements;
  /** Returns a column `key` in a form for which `IN` runs its subquery only once. */
  keyIn(table: string): string;
  /** Returns the value of a `LIMIT` for the first rows of an index. */
  limit(count: number): string;
  /** Returns the condition that a column has one of some texts. `parameter` returns the `$1`, `$2`… for a value. */
  isOneOf(column: string, texts: readonly string[], parameter: (value: string) => string): string;
}

/** The tables of an outbox, outside of the program's transactions. */
export interface SqlTable {
  /** The namespace of the process. Others may use the same tables. */
  readonly namespace: string | undefined;
  /** The expressions of this database. */
  readonly sql: Expressions;
  /** Runs a query. */
  read(statement: Statement): Promise<readonly Row[]>;
  /** Changes a page of rows. Returns their number. */
  updatePage(update: Update): Promise<number>;
  /** Lets other work run between two pages. */
  pause(): Promise<void> | void;
  /** Returns a value that changes whenever muon cancels or replaces a timer; `undefined` if there is no note of that. */
  lastChangeOf(timer: EventName): Promise<string | undefined>;
  /** Changes what `lastChangeOf` returns, so that no relay takes the timer for lost. */
  noteChangeOf(timer: EventName): Promise<void>;
}

/** Returns the statement for {@link SqlTable.updatePage} in PostgreSQL and SQLite. It returns the changed rows. */
export function pageUpdateOf({ set, where, values }: Update, { mark }: Expressions): Statement {
  return [
    `UPDATE muon_outbox SET ${set} WHERE position IN (SELECT position FROM muon_outbox WHERE ${where}
      ORDER BY ${mark}, position LIMIT ${PAGE}) AND ${where} RETURNING position`,
    ...values,
  ];
}

/** Repeats an update until it changes less than a page. Returns the number of all rows. */
export async function updateAll(table: SqlTable, update: Update): Promise<number> {
  for (let total = 0;; await table.pause()) {
    const length = await table.updatePage(update);
    total += length;
    if (length < PAGE) return total;
  }
}
