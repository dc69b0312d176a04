/**
 * The one statement with which a relay polls an SQL outbox.
 *
 * @module
 */

import { ANY_BROKER } from "../../../runtime/model/event.ts";
import type { Head } from "./lane_finder.ts";
import { COMMON_LANE, dueOf, LANE_OF_ROW, leftMarkOf, markOf, oddRows } from "./rows.ts";
import type { SqlTable } from "./sql_table.ts";

/** What a process asks for. */
export interface OverviewQuery {
  /** Its broker. */
  readonly broker: string;
  /** The condition for the rows without a mark that it may publish. */
  readonly adoptable: string;
  /** The names of its services. */
  readonly services: readonly string[];
}

/** What the table has for a process. */
export interface Overview {
  /** Whether there are adoptable rows. */
  readonly hasUnmarked: boolean;
  /** Whether there are events for any broker. */
  readonly hasShared: boolean;
  /** The oldest event for its broker, if there is one. */
  readonly head: Head | undefined;
  /** When the next event for later is due, in ms since the epoch. */
  readonly next: number;
  /** Its services to which events are left. */
  readonly heirs: readonly string[];
}

/** Reads one entry of the index of marks for each part of the overview. */
export async function readOverview(
  table: SqlTable,
  { broker, adoptable, services }: OverviewQuery,
): Promise<Overview> {
  const { mark } = table.sql;
  const lane = markOf(broker);
  const leftMarks = services.map((service) => leftMarkOf({ service, broker }));
  // With `=`, PostgreSQL would scan the table for a mark that it expects to be common.
  const markFrom = (number: number): string =>
    `(SELECT min(${mark}) FROM muon_outbox WHERE ${mark} >= $${number})`;
  const ofHead = (column: string): string =>
    `(SELECT ${column} FROM muon_outbox WHERE ${mark} >= $2 ORDER BY ${mark}, muon_outbox.position LIMIT 1)`;
  const columns = [
    `(SELECT 1 FROM muon_outbox WHERE ${adoptable} ORDER BY ${mark} LIMIT 1) AS unmarked`,
    `${markFrom(1)} AS shared, ${markFrom(2)} AS own, ${markFrom(3)} AS next`,
    `${ofHead("position")} AS head, ${ofHead(LANE_OF_ROW)} AS lane`,
    ...leftMarks.map((_, at) => `${markFrom(at + 4)} AS left${at}`),
  ];
  const [row = {}] = await table.read([
    `SELECT ${columns.join(", ")}`,
    ...[markOf(ANY_BROKER), lane, `${lane} until `, ...leftMarks],
  ]);
  const { unmarked, shared, own, next } = row;
  if (unmarked === undefined || [shared, own, next].some((one) => one !== null && typeof one !== "string")) {
    throw oddRows();
  }
  return {
    hasUnmarked: unmarked !== null,
    hasShared: shared === markOf(ANY_BROKER),
    head: own === lane ? { position: String(row.head), lane: String(row.lane ?? COMMON_LANE) } : undefined,
    next: String(next).startsWith(`${lane} until `) ? dueOf(next) : Infinity,
    heirs: services.filter((_, at) => String(row[`left${at}`]).startsWith(`${leftMarks[at]} `)),
  };
}
