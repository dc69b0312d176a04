/**
 * The queries with which a {@link LossDetector} samples an SQL outbox.
 *
 * @module
 */

import type { EventName } from "../outbox_entries.ts";
import {
  type ExpectedHandledRow,
  SAMPLED_TIMER_COUNT,
  type SampleQueries,
  type SampleSummary,
} from "./loss_detector.ts";
import { dueTimeOfMark, isTimerInNamespaceSql, waitingMarkOf } from "./rows.ts";
import type { SqlTable } from "./sql_table.ts";

/** Implements the sampling queries for the tables of an SQL outbox. */
export class SqlSamples implements SampleQueries {
  readonly #table: SqlTable;

  constructor(table: SqlTable) {
    this.#table = table;
  }

  async summary(broker: string, expected: ExpectedHandledRow): Promise<SampleSummary> {
    const { handledKey, handledTime, brokerIds: notes } = this.#table.sql;
    const handledCondition = "key" in expected
      ? `${handledKey} = $1`
      : `time > ${handledTime} AND ${notes.isNotBrokerIdRow}`;
    const rows = await this.#table.read([
      `SELECT refused FROM (SELECT refused ${this.#lastTimersClause("$2", "$3")}) AS timers
        UNION ALL SELECT 'handled' FROM (SELECT 1 FROM muon_handled WHERE ${handledCondition} LIMIT 1) AS handled`,
      "key" in expected ? expected.key : expected.after,
      ...timerMarkBoundsOf(broker),
    ]);
    const marks = rows.map(({ refused }) => refused);
    return {
      lastDue: marks.filter((mark) => mark !== "handled").map(dueTimeOfMark).sort((a, b) => b - a),
      hasHandled: marks.includes("handled"),
    };
  }

  async lastTimers(broker: string): Promise<readonly EventName[]> {
    const rows = await this.#table.read([
      `SELECT id, topic ${this.#lastTimersClause("$1", "$2")}`,
      ...timerMarkBoundsOf(broker),
    ]);
    return rows.map(({ id, topic }) => ({ id: String(id), topic: String(topic) }));
  }

  async dueTimeOf({ id, topic }: EventName): Promise<number | undefined> {
    const isTimer = isTimerInNamespaceSql(this.#table.namespace);
    const query = `SELECT refused FROM muon_outbox WHERE id = $1 AND topic = $2 AND ${isTimer} LIMIT 1`;
    const [row] = await this.#table.read([query, id, topic]);
    return row && dueTimeOfMark(row.refused);
  }

  lastChangeOf(timer: EventName): Promise<string | undefined> {
    return this.#table.lastChangeOf(timer);
  }

  async handledAfter(time: number): Promise<string | undefined> {
    const { handledKey, handledTime, brokerIds: notes } = this.#table.sql;
    const [row] = await this.#table.read([
      `SELECT ${handledKey} AS sample FROM muon_handled WHERE time > ${handledTime} AND ${notes.isNotBrokerIdRow} LIMIT 1`,
      time,
    ]);
    return row && String(row.sample);
  }

  #lastTimersClause(lowerBound: string, upperBound: string): string {
    const { mark } = this.#table.sql;
    return `FROM muon_outbox WHERE ${mark} > ${lowerBound} AND ${mark} < ${upperBound} ORDER BY ${mark} DESC LIMIT ${SAMPLED_TIMER_COUNT}`;
  }
}

/** Returns the lower and upper bound between which the marks (the column `refused`) of a broker's timers sort. */
function timerMarkBoundsOf(broker: string): readonly [lower: string, upper: string] {
  const lowerBound = `${waitingMarkOf(broker)} until `;
  return [lowerBound, `${lowerBound}~`];
}
