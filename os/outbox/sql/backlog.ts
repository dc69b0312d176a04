/**
 * Counts, lists and moves the events of an SQL outbox, for metrics and operator commands.
 *
 * @module
 */

import type { ScheduledMessage, ScheduledQuery } from "../../../runtime/broker/rules.ts";
import { ANY_BROKER } from "../../../runtime/base/model/event.ts";
import type { EventName } from "../outbox_entries.ts";
import { type Backlog, BacklogCounter } from "../outbox_store.ts";
import { readEvents } from "./pages.ts";
import {
  dueTimeOfMark,
  eventOfRow,
  IS_UNMARKED,
  isTimerInNamespaceSql,
  MARK_HEADER,
  MISDIRECTED_MARK,
  type Row,
  type Statement,
  TIME_HEADER,
  unexpectedRowsError,
  WAITING_MARK_PATTERN,
  waitingMarkOf,
} from "./rows.ts";
import { ROWS_PER_STATEMENT, type SqlTable, updateAll } from "./sql_table.ts";

/** The SQL for the due time of a delayed event, as text. The time is the end of the row's mark (the column `refused`). */
const DUE_TEXT = "substr(refused, length(refused) - 23)";

/** The marks of all waiting events sort between these two strings. */
const WAITING_MARK_RANGE = { from: "waits for ", to: "waits for!" };

/** The number of rows in a group, and the position of the oldest row. */
interface RowCount {
  readonly count: number;
  readonly first: number;
}

/**
 * Counts the events of all lanes. The database counts in the index on the mark (the column `refused`), with a few
 * statements for each broker.
 */
export async function countEvents(table: SqlTable): Promise<Backlog> {
  const { mark } = table.sql;
  const markBetweenCondition = (
    from: string,
    to: string,
  ): Statement => [`${mark} >= $1 AND ${mark} <= $2`, from, to];
  const rowCountGroups = [{ lowest: waitingMarkOf(ANY_BROKER), ...await countRows(table, [IS_UNMARKED]) }];
  for (let afterMark = WAITING_MARK_RANGE.from;;) {
    const [nextRow] = await table.read([
      `SELECT refused FROM muon_outbox WHERE ${mark} > $1 AND ${mark} < $2 ORDER BY ${mark} LIMIT 1`,
      ...[afterMark, WAITING_MARK_RANGE.to],
    ]);
    if (nextRow === undefined) break;
    const lowestMark = nextRow.refused;
    if (typeof lowestMark !== "string" || lowestMark <= afterMark) throw unexpectedRowsError();
    const [, broker, until] = WAITING_MARK_PATTERN.exec(lowestMark) ?? [];
    afterMark = until !== undefined && until < "~" ? `${waitingMarkOf(broker!)} until ~` : lowestMark;
    rowCountGroups.push({
      lowest: lowestMark,
      ...await countRows(table, markBetweenCondition(lowestMark, afterMark)),
    });
  }
  const backlogCounter = new BacklogCounter();
  backlogCounter.refused = (await countRows(table, [`${mark} <= $1`, WAITING_MARK_RANGE.from])).count +
    (await countRows(table, [`${mark} >= $1`, WAITING_MARK_RANGE.to])).count;
  if (backlogCounter.refused > 0) await countMisdirected(table, backlogCounter);
  const nonEmptyGroups = rowCountGroups.filter(({ count }) => count > 0).sort((a, b) => a.first - b.first);
  for (const { lowest: lowestMark, count, first } of nonEmptyGroups) {
    const [, broker, until] = WAITING_MARK_PATTERN.exec(lowestMark) ?? [];
    if (broker === undefined) backlogCounter.refused += count;
    else if (until !== undefined) backlogCounter.scheduled(broker, dueTimeOfMark(lowestMark), count);
    else {backlogCounter.waiting(
        broker,
        backlogCounter.hasWaiting(broker) ? undefined : await dueSinceOf(table, first),
        count,
      );}
  }
  return backlogCounter.backlog;
}

async function countMisdirected(table: SqlTable, counter: BacklogCounter): Promise<void> {
  const { mark } = table.sql;
  for (let afterMark = MISDIRECTED_MARK;;) {
    const [row] = await table.read([
      `SELECT refused FROM muon_outbox WHERE ${mark} > $1 AND ${mark} < $2 ORDER BY ${mark} LIMIT 1`,
      ...[afterMark, `${MISDIRECTED_MARK.trimEnd()}!`],
    ]);
    if (row === undefined) return;
    const broker = String(row.refused).slice(MISDIRECTED_MARK.length).split(" ", 1)[0]!;
    const [from, to] = misdirectedMarksOf(broker);
    if (to <= afterMark) throw unexpectedRowsError();
    counter.misdirected(broker, (await countRows(table, [`${mark} > $1 AND ${mark} < $2`, from, to])).count);
    afterMark = to;
  }
}

/** Returns two strings between which the marks of a broker's misdirected events sort. */
function misdirectedMarksOf(broker: string): readonly [from: string, to: string] {
  return [`${MISDIRECTED_MARK}${broker} `, `${MISDIRECTED_MARK}${broker}!`];
}

async function countRows(table: SqlTable, [where, ...values]: Statement): Promise<RowCount> {
  // Exclude leases, which have negative positions. The `+ 0` is needed: with a plain `position`, a database might read
  // the table instead of the index.
  const [row] = await table.read([
    `SELECT count(*) AS events, min(position) AS oldest FROM muon_outbox WHERE ${where} AND position + 0 > 0`,
    ...values,
  ]);
  const count = Number(row!.events);
  if (count >= ROWS_PER_STATEMENT) await table.pause();
  return { count, first: Number(row!.oldest) };
}

/** Returns the delayed events that match a query, sorted by due time. */
export async function findTimers(
  table: SqlTable,
  query: ScheduledQuery,
): Promise<readonly ScheduledMessage[]> {
  return (await readTimerRows(table, query)).flatMap((row): ScheduledMessage | [] => {
    const event = eventOfRow(row);
    return event === undefined ? [] : { topic: event.topic, at: dueTimeOfMark(row.refused), message: event };
  });
}

/** Makes a delayed event due at `now`, in ms since the epoch. Returns `false` if there is no such event. */
export async function makeTimerDueNow(table: SqlTable, timer: EventName, now: number): Promise<boolean> {
  const [row] = await readTimerRows(table, { ...timer, limit: 1 });
  if (row === undefined) return false;
  const oldMark = String(row.refused);
  if (dueTimeOfMark(oldMark) <= now) return true;
  await table.recordTimerChange(timer);
  const timeHeaderJsonOf = (time: number): string => `"${TIME_HEADER}":"${time}"`;
  const changedCount = await table.updatePage({
    set: "refused = $1, header = replace(replace(header, $2, $1), $3, $4)",
    where: `${table.sql.mark} = $2 AND position = CAST($5 AS bigint)`,
    values: [
      waitingMarkOf(WAITING_MARK_PATTERN.exec(oldMark)![1]!, now),
      oldMark,
      timeHeaderJsonOf(dueTimeOfMark(oldMark)),
      timeHeaderJsonOf(now),
      String(row.position),
    ],
  });
  return changedCount > 0;
}

/** Implements `reassign` of an outbox for the rows that have a mark. */
export async function moveEvents(
  table: SqlTable,
  { from, to }: { readonly from: string; readonly to: string },
): Promise<number> {
  const [mark, oldMark, newMark] = [table.sql.mark, waitingMarkOf(from), waitingMarkOf(to)];
  const headerChange = [oldMark, newMark].map((lane) => `"${MARK_HEADER}":"${lane}`);
  const waitingCount = from === to ? 0 : await updateAll(table, {
    set: "refused = replace(refused, $2, $1), header = replace(header, $3, $4)",
    where: `${mark} >= $2 AND ${mark} <= $5`,
    values: [newMark, oldMark, ...headerChange, to === ANY_BROKER ? oldMark : `${oldMark} until ~`],
  });
  return waitingCount + await updateAll(table, {
    set: "refused = $1, header = replace(header, $2, $3)",
    where: `${mark} > $4 AND ${mark} < $5`,
    values: [newMark, ...headerChange, ...misdirectedMarksOf(from)],
  });
}

async function readTimerRows(
  table: SqlTable,
  { topic, id, limit, bytes = Infinity }: ScheduledQuery,
): Promise<readonly Row[]> {
  const filters = Object.entries({ topic, id }).filter(([, value]) => value !== undefined);
  const conditions = [
    isTimerInNamespaceSql(table.namespace),
    ...filters.map(([column], at) => `${column} = $${at + 1}`),
  ];
  const { rows } = await readEvents(table, [
    `WHERE ${conditions.join(" AND ")} ORDER BY ${DUE_TEXT}, position`,
    ...filters.map(([, value]) => value),
  ], { limit: Number(limit), bytes });
  return rows;
}

/**
 * Returns the time since which the row at a position has been due, in ms since the epoch, or `undefined` if that is
 * unknown.
 */
export async function dueSinceOf(table: SqlTable, position: unknown): Promise<number | undefined> {
  const [row] = await table.read([
    `SELECT id, topic, header, ${table.sql.body} AS body, ${table.sql.insertedAt} AS time FROM muon_outbox
      WHERE position = CAST($1 AS bigint)`,
    String(position),
  ]);
  return row && (Number(eventOfRow(row)?.header[TIME_HEADER]) || Number(row.time) || undefined);
}
