/**
 * What metrics and operators do with the events in an SQL outbox.
 *
 * @module
 */

import type { ScheduledMessage, ScheduledQuery } from "../../../runtime/broker/scheduled.ts";
import { ANY_BROKER } from "../../../runtime/model/event.ts";
import type { EventName } from "../outbox_entries.ts";
import { type Backlog, Tally } from "../outbox_store.ts";
import { readEvents } from "./pages.ts";
import {
  dueOf,
  eventOf,
  IS_UNMARKED,
  isTimerOf,
  MARK,
  MARK_HEADER,
  markOf,
  oddRows,
  type Row,
  type Statement,
  TIME_HEADER,
} from "./rows.ts";
import { PAGE, type SqlTable, updateAll } from "./sql_table.ts";

/** The time at the end of the mark of an event for later, as text. */
const DUE_TEXT = "substr(refused, length(refused) - 23)";

/** The marks of all lanes sort between these texts. */
const LANES = { from: "waits for ", to: "waits for!" };

/** Some rows: their number, and the position of the oldest. */
interface Counted {
  readonly count: number;
  readonly first: number;
}

/** Counts the events of all lanes. The database does that in the index of marks, with a few statements for each broker. */
export async function countEvents(table: SqlTable): Promise<Backlog> {
  const { mark } = table.sql;
  const between = (from: string, to: string): Statement => [`${mark} >= $1 AND ${mark} <= $2`, from, to];
  const groups = [{ lowest: markOf(ANY_BROKER), ...await countRows(table, [IS_UNMARKED]) }];
  for (let after = LANES.from;;) {
    const [next] = await table.read([
      `SELECT refused FROM muon_outbox WHERE ${mark} > $1 AND ${mark} < $2 ORDER BY ${mark} LIMIT 1`,
      ...[after, LANES.to],
    ]);
    if (next === undefined) break;
    const lowest = next.refused;
    if (typeof lowest !== "string" || lowest <= after) throw oddRows();
    const [, broker, until] = MARK.exec(lowest) ?? [];
    after = until !== undefined && until < "~" ? `${markOf(broker!)} until ~` : lowest;
    groups.push({ lowest, ...await countRows(table, between(lowest, after)) });
  }
  const tally = new Tally();
  tally.refused = (await countRows(table, [`${mark} <= $1`, LANES.from])).count +
    (await countRows(table, [`${mark} >= $1`, LANES.to])).count;
  const found = groups.filter(({ count }) => count > 0).sort((a, b) => a.first - b.first);
  for (const { lowest, count, first } of found) {
    const [, broker, until] = MARK.exec(lowest) ?? [];
    if (broker === undefined) tally.refused += count;
    else if (until !== undefined) tally.scheduled(broker, dueOf(lowest), count);
    else tally.waiting(broker, tally.hasWaiting(broker) ? undefined : await timeOf(table, first), count);
  }
  return tally.backlog;
}

async function countRows(table: SqlTable, [where, ...values]: Statement): Promise<Counted> {
  // Leases have negative positions. With a bare `position`, a database might read the table instead of the index.
  const [row] = await table.read([
    `SELECT count(*) AS events, min(position) AS oldest FROM muon_outbox WHERE ${where} AND position + 0 > 0`,
    ...values,
  ]);
  const count = Number(row!.events);
  if (count >= PAGE) await table.pause();
  return { count, first: Number(row!.oldest) };
}

/** Returns the events for later that match, in the order of their times. */
export async function findTimers(
  table: SqlTable,
  query: ScheduledQuery,
): Promise<readonly ScheduledMessage[]> {
  return (await timerRows(table, query)).flatMap((row): ScheduledMessage | [] => {
    const event = eventOf(row);
    return event === undefined ? [] : { topic: event.topic, at: dueOf(row.refused), message: event };
  });
}

/** Makes an event for later due at `now`, in ms since the epoch. Returns `false` if there is no such event. */
export async function advanceTimer(table: SqlTable, timer: EventName, now: number): Promise<boolean> {
  const [row] = await timerRows(table, { ...timer, limit: 1 });
  if (row === undefined) return false;
  const old = String(row.refused);
  if (dueOf(old) <= now) return true;
  await table.noteChangeOf(timer);
  const timeHeader = (time: number): string => `"${TIME_HEADER}":"${time}"`;
  const changed = await table.updatePage({
    set: "refused = $1, header = replace(replace(header, $2, $1), $3, $4)",
    where: `${table.sql.mark} = $2 AND position = CAST($5 AS bigint)`,
    values: [
      markOf(MARK.exec(old)![1]!, now),
      old,
      timeHeader(dueOf(old)),
      timeHeader(now),
      String(row.position),
    ],
  });
  return changed > 0;
}

/** Gives the marked events of one broker to another, and returns their number. `ANY_BROKER` gets only those that are due. */
export function moveEvents(
  table: SqlTable,
  { from, to }: { readonly from: string; readonly to: string },
): Promise<number> {
  const [mark, old] = [table.sql.mark, markOf(from)];
  const inHeader = (lane: string): string => `"${MARK_HEADER}":"${lane}`;
  return updateAll(table, {
    set: "refused = replace(refused, $2, $1), header = replace(header, $3, $4)",
    where: `${mark} >= $2 AND ${mark} <= $5`,
    values: [
      markOf(to),
      old,
      inHeader(old),
      inHeader(markOf(to)),
      to === ANY_BROKER ? old : `${old} until ~`,
    ],
  });
}

async function timerRows(
  table: SqlTable,
  { topic, id, limit, bytes = Infinity }: ScheduledQuery,
): Promise<readonly Row[]> {
  const filters = Object.entries({ topic, id }).filter(([, value]) => value !== undefined);
  const conditions = [
    isTimerOf(table.namespace),
    ...filters.map(([column], at) => `${column} = $${at + 1}`),
  ];
  const { rows } = await readEvents(table, [
    `WHERE ${conditions.join(" AND ")} ORDER BY ${DUE_TEXT}, position`,
    ...filters.map(([, value]) => value),
  ], { limit: Number(limit), bytes });
  return rows;
}

/** Returns since when the row at a position is due, in ms since the epoch, if that is known. */
export async function timeOf(table: SqlTable, position: unknown): Promise<number | undefined> {
  const [row] = await table.read([
    `SELECT id, topic, header, ${table.sql.body} AS body, ${table.sql.inserted} AS time FROM muon_outbox
      WHERE position = CAST($1 AS bigint)`,
    String(position),
  ]);
  return row && (Number(eventOf(row)?.header[TIME_HEADER]) || Number(row.time) || undefined);
}
