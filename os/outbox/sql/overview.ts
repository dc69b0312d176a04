/**
 * The single statement with which a relay polls an SQL outbox.
 *
 * @module
 */

import { ANY_BROKER } from "../../../runtime/base/model/event.ts";
import { WITHDRAWAL_TOPIC } from "../internal/broker_timers.ts";
import type { LookOptions } from "../outbox_store.ts";
import type { LaneHead } from "./lane_finder.ts";
import {
  COMMON_LANE,
  dueTimeOfMark,
  LANE_OF_ROW,
  leftForServiceMarkOf,
  unexpectedRowsError,
  waitingMarkOf,
} from "./rows.ts";
import type { SqlTable } from "./sql_table.ts";

/** Describes the process for which an {@link OutboxOverview} is read. */
export interface OverviewQuery extends LookOptions {
  /** The name of the process's broker. */
  readonly broker: string;
  /** The SQL condition for the rows without a mark (`refused IS NULL`) that this process may take over and publish. */
  readonly adoptable: string;
  /** The names of the process's services. */
  readonly services: readonly string[];
}

/** A summary of the work that the outbox table holds for one process. */
export interface OutboxOverview {
  /** Whether there are rows without a mark that this process may take over. */
  readonly hasUnmarked: boolean;
  /** Whether there are events that are not tied to a broker (`ANY_BROKER`). */
  readonly hasAnyBrokerEvents: boolean;
  /** The oldest due event for the process's broker, or `undefined` if there is none. */
  readonly head: LaneHead | undefined;
  /** When the next delayed event is due, in ms since the epoch. */
  readonly next: number;
  /** The process's services for which another service has left events that it could not publish. */
  readonly servicesWithLeftEvents: readonly string[];
}

/** Reads the overview. Each of its fields needs only one entry of the index on the mark (the column `refused`). */
export async function readOverview(
  table: SqlTable,
  { broker, adoptable, services, skipsWithdrawals }: OverviewQuery,
): Promise<OutboxOverview> {
  const { mark } = table.sql;
  const waitingMark = waitingMarkOf(broker);
  const leftForServiceMarks = services.map((service) => leftForServiceMarkOf({ service, broker }));
  // Compare with `>=` and take the minimum. With `=`, PostgreSQL would scan the table if it expects the mark to be
  // common.
  const firstMarkFrom = (parameterNumber: number): string =>
    `(SELECT min(${mark}) FROM muon_outbox WHERE ${mark} >= $${parameterNumber})`;
  const isWanted = skipsWithdrawals ? ` AND topic <> '${WITHDRAWAL_TOPIC}'` : "";
  const oldestRowColumnSql = (column: string): string =>
    `(SELECT ${column} FROM muon_outbox WHERE ${mark} >= $2${isWanted} ORDER BY ${mark}, muon_outbox.position LIMIT 1)`;
  const columnExpressions = [
    `(SELECT 1 FROM muon_outbox WHERE ${adoptable} ORDER BY ${mark} LIMIT 1) AS unmarked`,
    `${firstMarkFrom(1)} AS shared, ${oldestRowColumnSql("refused")} AS own, ${firstMarkFrom(3)} AS next`,
    `${oldestRowColumnSql("position")} AS head, ${oldestRowColumnSql(LANE_OF_ROW)} AS lane`,
    ...leftForServiceMarks.map((_, index) => `${firstMarkFrom(index + 4)} AS left${index}`),
  ];
  const [row = {}] = await table.read([
    `SELECT ${columnExpressions.join(", ")}`,
    ...[waitingMarkOf(ANY_BROKER), waitingMark, `${waitingMark} until `, ...leftForServiceMarks],
  ]);
  const { unmarked, shared: sharedMark, own: ownMark, next: nextTimerMark } = row;
  if (
    unmarked === undefined ||
    [sharedMark, ownMark, nextTimerMark].some((value) => value !== null && typeof value !== "string")
  ) {
    throw unexpectedRowsError();
  }
  return {
    hasUnmarked: unmarked !== null,
    hasAnyBrokerEvents: sharedMark === waitingMarkOf(ANY_BROKER),
    head: ownMark === waitingMark
      ? { position: String(row.head), lane: String(row.lane ?? COMMON_LANE) }
      : undefined,
    next: String(nextTimerMark).startsWith(`${waitingMark} until `) ? dueTimeOfMark(nextTimerMark) : Infinity,
    servicesWithLeftEvents: services.filter((_, index) =>
      String(row[`left${index}`]).startsWith(`${leftForServiceMarks[index]} `)
    ),
  };
}
