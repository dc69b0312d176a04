/**
 * Stores the ids of brokers in an SQL outbox. The ids are rows of an existing table, so storing them needs no privilege
 * to change the schema.
 *
 * @module
 */

import { WAITING_MARK_PATTERN, waitingMarkOf } from "./rows.ts";
import type { BrokerIdStatements, SqlTable } from "./sql_table.ts";

/**
 * The timestamp of a row that stores a broker's id, in ms since the epoch: the year 2200. No release deletes such a
 * row, because the clean-up deletes only rows whose time is long past.
 */
export const BROKER_ID_ROW_TIME = 7_258_118_400_000;

/**
 * Returns the statements that store and read broker ids as rows of `muon_handled`.
 *
 * @param time {@link BROKER_ID_ROW_TIME} as an SQL expression.
 */
export function brokerIdStatementsOf(time: string): BrokerIdStatements {
  const fromIdRows = "FROM muon_handled WHERE event = $1 AND handler LIKE 'broker id %'";
  return {
    isNotBrokerIdRow: "handler NOT LIKE 'broker id %'",
    select: (broker) => [`SELECT substr(handler, 11) AS id ${fromIdRows}`, broker],
    replace: (broker, id) => [
      [`DELETE ${fromIdRows} AND handler <> $2`, broker, `broker id ${id}`],
      [
        `INSERT INTO muon_handled (event, handler, time) VALUES ($1, $2, ${time}) ON CONFLICT DO NOTHING`,
        ...[broker, `broker id ${id}`],
      ],
    ],
  };
}

/** Returns the stored ids by broker name: that of `ownBroker`, and those of the other brokers that have events. */
export async function readBrokerIds(
  table: SqlTable,
  ownBroker: string,
): Promise<ReadonlyMap<string, string>> {
  const ids = new Map<string, string>();
  for (const broker of new Set([ownBroker, ...await brokersWithEvents(table)])) {
    const [row] = await table.read(table.sql.brokerIds.select(broker));
    if (row !== undefined) ids.set(broker, String(row.id));
  }
  return ids;
}

/**
 * Returns the names of the brokers that have events. It reads only one entry of the index on the mark for each broker,
 * and one for each service for which a broker's events were left.
 */
async function brokersWithEvents(table: SqlTable): Promise<readonly string[]> {
  const { mark } = table.sql;
  const brokers: string[] = [];
  for (let lowerMarkBound = "left to ";;) {
    const [row] = await table.read([
      `SELECT min(${mark}) AS mark FROM muon_outbox WHERE ${mark} >= $1`,
      lowerMarkBound,
    ]);
    const nextMark = String(row?.mark);
    const [leftMarkPrefix, leftMarkBroker] = /^left to \S+ for (\S+):(?= )/.exec(nextMark) ?? [];
    const broker = leftMarkBroker ?? WAITING_MARK_PATTERN.exec(nextMark)?.[1];
    if (broker === undefined && lowerMarkBound >= waitingMarkOf("")) return brokers;
    if (broker !== undefined) brokers.push(broker);
    // Continue after all marks of this broker. In a mark, a space follows the name, and a space sorts before `!` and
    // all characters of a name.
    lowerMarkBound = broker === undefined ? waitingMarkOf("") : `${leftMarkPrefix ?? waitingMarkOf(broker)}!`;
  }
}
