/**
 * The ids of brokers in an SQL outbox. They are rows of a table that exists, so they need no right to change the schema.
 *
 * @module
 */

import { MARK, markOf } from "./rows.ts";
import type { NoteStatements, SqlTable } from "./sql_table.ts";

/** The time of a note, in ms since the epoch: the year 2200. Every release deletes only rows whose time is long past. */
export const NOTE_TIME = 7_258_118_400_000;

/**
 * Returns the statements for notes in `muon_handled`.
 *
 * @param time {@link NOTE_TIME} in SQL.
 */
export function notesInHandled(time: string): NoteStatements {
  const notes = "FROM muon_handled WHERE event = $1 AND handler LIKE 'broker id %'";
  return {
    isNoNote: "handler NOT LIKE 'broker id %'",
    select: (broker) => [`SELECT substr(handler, 11) AS id ${notes}`, broker],
    replace: (broker, id) => [
      [`DELETE ${notes} AND handler <> $2`, broker, `broker id ${id}`],
      [
        `INSERT INTO muon_handled (event, handler, time) VALUES ($1, $2, ${time}) ON CONFLICT DO NOTHING`,
        ...[broker, `broker id ${id}`],
      ],
    ],
  };
}

/** Returns the noted ids of the broker `own`, and of the others that have events. */
export async function notedIdsIn(table: SqlTable, own: string): Promise<ReadonlyMap<string, string>> {
  const ids = new Map<string, string>();
  for (const broker of new Set([own, ...await brokersIn(table)])) {
    const [row] = await table.read(table.sql.notes.select(broker));
    if (row !== undefined) ids.set(broker, String(row.id));
  }
  return ids;
}

/** Reads one entry of the index of marks for each broker, and for each service to which a broker's events are left. */
async function brokersIn(table: SqlTable): Promise<readonly string[]> {
  const { mark } = table.sql;
  const brokers: string[] = [];
  for (let from = "left to ";;) {
    const [row] = await table.read([
      `SELECT min(${mark}) AS mark FROM muon_outbox WHERE ${mark} >= $1`,
      from,
    ]);
    const found = String(row?.mark);
    const [left, leftFor] = /^left to \S+ for (\S+):(?= )/.exec(found) ?? [];
    const broker = leftFor ?? MARK.exec(found)?.[1];
    if (broker === undefined && from >= markOf("")) return brokers;
    if (broker !== undefined) brokers.push(broker);
    // A space follows the name in a mark, and sorts before all characters of a name.
    from = broker === undefined ? markOf("") : `${left ?? markOf(broker)}!`;
  }
}
