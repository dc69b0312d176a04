/**
 * Reads the events of an SQL outbox, a page at a time.
 *
 * @module
 */

import { countUpTo, PAGE_BYTES } from "../../../runtime/broker/pages.ts";
import { ANY_BROKER } from "../../../runtime/model/event.ts";
import type { OutboxEntry, PageOptions } from "../outbox_store.ts";
import {
  COMMON_LANE,
  eventOf,
  hasOwnLane,
  isInLane,
  isLeft,
  LANE_OF_ROW,
  leftMarkOf,
  markOf,
  oddRows,
  type Row,
  type Statement,
} from "./rows.ts";
import { withoutBrokers } from "./skipped_brokers.ts";
import type { SqlTable } from "./sql_table.ts";

/** Most events in a page. */
export const LARGEST_PAGE = 6_400;

/** Chooses the oldest events of a lane. */
export interface PageQuery extends PageOptions {
  /** The name of the broker in the lane's events. */
  readonly broker: string;
  /** The other names of that broker. */
  readonly aliases: readonly string[];
  /** The id of a service's lane, {@link COMMON_LANE}, {@link ANY_BROKER}, or `broker` for all its lanes as one. */
  readonly lane: string;
  /** The topics to leave out. */
  readonly skip: ReadonlySet<string>;
  /**
   * A position up to which all rows have skipped topics. Later rows of these topics then count for the limit, so that no
   * statement is long. @default {the database passes all skipped rows}
   */
  readonly after?: number | undefined;
}

/**
 * Returns the oldest events of a lane. Those whose key has an earlier event in another lane are left out, or marked. Those
 * whose key has an event that is left to its service are left out.
 */
export async function oldestIn(table: SqlTable, query: PageQuery): Promise<readonly OutboxEntry[]> {
  const { broker, aliases, lane, limit } = query;
  const isWhole = lane === ANY_BROKER || lane === broker;
  // Unless services have lanes, the broker's oldest events are those of the common lane, and no key has an earlier event.
  if (lane === COMMON_LANE && aliases.length === 0) {
    const entries = await readPage(table, query, { ofAllLanes: true });
    if (!entries.some(({ event }) => event !== undefined && hasOwnLane(event))) {
      return unskipped(entries, query);
    }
  }
  const page = await readPage(table, query, { ofAllLanes: isWhole });
  const entries = unskipped(page, query);
  const waiting = new Set(await waitingAmong(table, { ...query, entries }));
  for (const overdue of query.findOverdue?.([...waiting]) ?? []) {
    const stillWaiting = await waitingAmong(table, { ...query, ...overdue });
    for (const entry of overdue.entries) waiting.delete(entry);
    for (const entry of stillWaiting) waiting.add(entry);
  }
  const waits = (entry: OutboxEntry): boolean => waiting.has(entry);
  if (!entries.some(waits)) return entries;
  if (lane === COMMON_LANE || isWhole) {
    // These lanes keep the order of all their events, also between each other.
    return entries.map((entry) => ({ ...entry, waits: waits(entry) }));
  }
  const free = entries.filter((entry) => !waits(entry));
  const mayFindMore = free.length === 0 && page.length === limit && limit < LARGEST_PAGE;
  return mayFindMore ? await oldestIn(table, { ...query, limit: Math.min(8 * limit, LARGEST_PAGE) }) : free;
}

/**
 * Reads the first rows that a `WHERE` and an `ORDER BY` choose, up to the row with which the bodies reach some bytes.
 * Small events need one query. Of large events, that query returns only the sizes.
 */
export async function readEvents(
  table: SqlTable,
  [choice, ...values]: Statement,
  { limit, bytes }: { readonly limit: number; readonly bytes: number },
): Promise<{ readonly rows: readonly Row[]; readonly isCut: boolean }> {
  const select = (contents: string, count: number): Promise<readonly Row[]> =>
    table.read([
      `SELECT position, id, topic, muon_outbox.key, refused, ${contents} FROM muon_outbox ${choice} LIMIT ${
        table.sql.limit(count)
      }`,
      ...values,
    ]);
  const small = Math.floor(Math.min(bytes / limit, PAGE_BYTES));
  const ifSmall = (column: string): string => `CASE WHEN length(body) <= ${small} THEN ${column} END`;
  const rows = await select(
    `length(body) AS size, ${ifSmall("header")} AS header, ${ifSmall(table.sql.body)} AS body`,
    limit,
  );
  const sizes = rows.map(({ size }) => Number(size));
  if (sizes.every((size) => size <= small)) return { rows, isCut: false };
  const count = countUpTo(sizes, bytes);
  return { rows: await select(`header, ${table.sql.body} AS body`, count), isCut: count < rows.length };
}

async function readPage(
  table: SqlTable,
  query: PageQuery,
  { ofAllLanes }: { readonly ofAllLanes: boolean },
): Promise<readonly OutboxEntry[]> {
  const { broker, lane, skip, limit, after, except } = query;
  const { mark, keyIn } = table.sql;
  const values: unknown[] = [markOf(lane === ANY_BROKER ? lane : broker), String(after ?? 0)];
  const conditions = [`${mark} = $1`, "position > CAST($2 AS bigint)"];
  // In the same statement, because a service may take its event back into this lane at any time.
  conditions.push(
    `(muon_outbox.key IS NULL OR ${keyIn("muon_outbox")} NOT IN (SELECT ${
      keyIn("aside")
    } FROM muon_outbox AS aside
    WHERE ${isLeftFor(table, query, values)} AND aside.key IS NOT NULL))`,
  );
  if (!ofAllLanes) conditions.push(isInLane(`$${values.push(lane)}`));
  if (except !== undefined) conditions.push(`position NOT IN (${except.map(({ order }) => order).join()})`);
  if (after === undefined) { for (const topic of skip) conditions.push(`topic <> $${values.push(topic)}`); }
  conditions.push(...withoutBrokers(query.skippedBrokers, table.sql, values));
  const { rows, isCut } = await readEvents(
    table,
    [`WHERE ${conditions.join(" AND ")} ORDER BY ${mark}, position`, ...values],
    { limit, bytes: PAGE_BYTES },
  );
  if (rows.some(({ position }) => !Number.isFinite(Number(position)))) throw oddRows();
  return rows.map((row) => ({
    position: String(row.position),
    order: Number(row.position),
    event: eventOf(row),
    endsPage: isCut && row === rows.at(-1),
  }));
}

/** Returns the condition that a row for the query's broker is left to its service, and adds its parameters to `values`. */
function isLeftFor({ sql: { mark } }: SqlTable, { broker, aliases }: PageQuery, values: unknown[]): string {
  const patterns = [broker, ...aliases].map((name) => `${leftMarkOf({ service: "%", broker: name })} %`);
  return `${isLeft(mark)} AND (${
    patterns.map((pattern) => `refused LIKE $${values.push(pattern)}`).join(" OR ")
  })`;
}

function unskipped(
  entries: readonly OutboxEntry[],
  { skip, skippedBrokers }: PageQuery,
): readonly OutboxEntry[] {
  return entries.filter(({ event }) =>
    event === undefined || !(skip.has(event.topic) || skippedBrokers?.has(event.topic))
  );
}

/** Returns the entries whose key has an earlier event in another lane, or aside. */
async function waitingAmong(
  table: SqlTable,
  query: PageQuery & { readonly entries: readonly OutboxEntry[] },
): Promise<readonly OutboxEntry[]> {
  const firstOfKey = await firstInOtherLanes(table, query);
  return query.entries.filter(({ event, order }) => (firstOfKey.get(event?.key) ?? Infinity) < order);
}

/**
 * Returns the position of the first event that each key of some entries has in another lane, or aside. An earlier event of a key was
 * committed before the entry was written, so this later query cannot miss it.
 */
async function firstInOtherLanes(
  table: SqlTable,
  query: PageQuery & { readonly entries: readonly OutboxEntry[] },
): Promise<ReadonlyMap<unknown, number>> {
  const { broker, aliases, lane, skip, after = 0, entries } = query;
  const keyed = entries.filter(({ event }) => event?.key !== undefined);
  if (keyed.length === 0) return new Map();
  const { mark, isOneOf } = table.sql;
  // The relay merges the common lane and that of any broker by their positions.
  const sharesWith = lane === ANY_BROKER ? COMMON_LANE : lane;
  const values: unknown[] = [String(after), keyed.at(-1)!.position];
  const isFor = (name: string): string => `${mark} = $${values.push(markOf(name))}`;
  const others = aliases.map(isFor);
  if (lane !== broker) others.push(`${isFor(broker)} AND ${LANE_OF_ROW} <> $${values.push(sharesWith)}`);
  if (sharesWith !== COMMON_LANE && table.namespace === undefined) others.push(isFor(ANY_BROKER));
  const keys = [...new Set(keyed.map(({ event }) => event!.key!))];
  const hasKey = isOneOf("muon_outbox.key", keys, (value) => `$${values.push(value)}`);
  const conditions = [
    "position > CAST($1 AS bigint) AND position < CAST($2 AS bigint)",
    hasKey,
    ...Array.from(skip, (topic) => `topic <> $${values.push(topic)}`),
    ...withoutBrokers(query.skippedBrokers, table.sql, values),
    `(${others.join(" OR ")})`,
  ];
  // As one more alternative of the other query, this would make SQLite read past all timers.
  const left = `${isLeftFor(table, query, values)} AND ${hasKey}`;
  const firstWhere = (condition: string): string =>
    `SELECT muon_outbox.key, min(position) AS position FROM muon_outbox WHERE ${condition} GROUP BY muon_outbox.key`;
  const rows = await table.read([
    `${firstWhere(conditions.join(" AND "))} UNION ALL ${firstWhere(left)} ORDER BY position DESC`,
    ...values,
  ]);
  // Of two rows with one key, the later row counts, which has the lower position.
  return new Map(rows.map(({ key, position }) => [String(key), Number(position)]));
}
