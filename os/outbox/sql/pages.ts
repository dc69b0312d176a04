/**
 * Reads the events of an SQL outbox, a page at a time.
 *
 * @module
 */

import { countToReachBytes, PAGE_BYTES } from "../../../runtime/broker/rules.ts";
import { ANY_BROKER } from "../../../runtime/base/model/event.ts";
import type { OutboxEntry, PageOptions } from "../outbox_store.ts";
import {
  COMMON_LANE,
  eventOfRow,
  hasOwnLane,
  isInLaneSql,
  isLeftForServiceSql,
  LANE_OF_ROW,
  leftForServiceMarkOf,
  type Row,
  type Statement,
  unexpectedRowsError,
  waitingMarkOf,
} from "./rows.ts";
import { skipBrokersConditions } from "./skipped_brokers.ts";
import type { SqlTable } from "./sql_table.ts";

/** The maximum number of events in a page. */
export const MAX_PAGE_SIZE = 6_400;

/** A query for the oldest events of a lane. */
export interface PageQuery extends PageOptions {
  /** The broker name with which the lane's events are marked. */
  readonly broker: string;
  /** The other names of that broker. */
  readonly aliases: readonly string[];
  /**
   * The lane to read: the id of a service's lane, {@link COMMON_LANE}, or {@link ANY_BROKER}. The value of `broker`
   * selects all lanes of that broker together.
   */
  readonly lane: string;
  /** The topics to leave out. */
  readonly skip: ReadonlySet<string>;
  /**
   * A position up to which all rows are known to have skipped topics, so that the read starts after it. Later rows of
   * skipped topics then count towards the limit, which keeps each statement short.
   * @default {the database filters out all skipped rows itself}
   */
  readonly after?: number | undefined;
}

/**
 * Returns the oldest events of a lane. An event whose key has an earlier event in another lane is either left out, or
 * flagged with {@link OutboxEntry.waits}. An event is also left out if another event with its key has been left for the
 * service that wrote it.
 */
export async function readOldestEntries(table: SqlTable, query: PageQuery): Promise<readonly OutboxEntry[]> {
  const { broker, aliases, lane, limit } = query;
  const readsAllLanes = lane === ANY_BROKER || lane === broker;
  // Fast path: if no service has its own lane, the broker's oldest events all belong to the common lane, and no key can
  // have an earlier event in another lane.
  if (lane === COMMON_LANE && aliases.length === 0) {
    const entries = await readPage(table, query, { ofAllLanes: true });
    if (!entries.some(({ event }) => event !== undefined && hasOwnLane(event))) {
      return withoutSkippedEntries(entries, query);
    }
  }
  const page = await readPage(table, query, { ofAllLanes: readsAllLanes });
  const entries = withoutSkippedEntries(page, query);
  const blockedEntries = new Set(await findBlockedEntries(table, { ...query, entries }));
  for (const overdueGroup of query.findOverdue?.([...blockedEntries]) ?? []) {
    const stillBlockedEntries = await findBlockedEntries(table, { ...query, ...overdueGroup });
    for (const entry of overdueGroup.entries) blockedEntries.delete(entry);
    for (const entry of stillBlockedEntries) blockedEntries.add(entry);
  }
  const isBlocked = (entry: OutboxEntry): boolean => blockedEntries.has(entry);
  if (!entries.some(isBlocked)) return entries;
  if (lane === COMMON_LANE || readsAllLanes) {
    // Flag the blocked entries instead of leaving them out. These lanes preserve the order of all their events, also
    // across lanes.
    return entries.map((entry) => ({ ...entry, waits: isBlocked(entry) }));
  }
  const unblockedEntries = entries.filter((entry) => !isBlocked(entry));
  const mayFindMore = unblockedEntries.length === 0 && page.length === limit && limit < MAX_PAGE_SIZE;
  return mayFindMore
    ? await readOldestEntries(table, { ...query, limit: Math.min(8 * limit, MAX_PAGE_SIZE) })
    : unblockedEntries;
}

/**
 * Reads the first rows that the given `WHERE` and `ORDER BY` clauses select, and stops at the row with which the bodies
 * reach `bytes`. Small events need one query. For large events, that query returns only their sizes, and a second query
 * reads the rows that fit.
 */
export async function readEvents(
  table: SqlTable,
  [whereAndOrder, ...values]: Statement,
  { limit, bytes }: { readonly limit: number; readonly bytes: number },
): Promise<{ readonly rows: readonly Row[]; readonly isCut: boolean }> {
  const selectRows = (contentColumns: string, eventCount: number): Promise<readonly Row[]> =>
    table.read([
      `SELECT position, id, topic, muon_outbox.key, refused, ${contentColumns} FROM muon_outbox ${whereAndOrder} LIMIT ${
        table.sql.limit(eventCount)
      }`,
      ...values,
    ]);
  const maxSmallSize = Math.floor(Math.min(bytes / limit, PAGE_BYTES));
  const columnIfSmallSql = (column: string): string =>
    `CASE WHEN length(body) <= ${maxSmallSize} THEN ${column} END`;
  const rows = await selectRows(
    `length(body) AS size, ${columnIfSmallSql("header")} AS header, ${
      columnIfSmallSql(table.sql.body)
    } AS body`,
    limit,
  );
  const sizes = rows.map(({ size }) => Number(size));
  if (sizes.every((size) => size <= maxSmallSize)) return { rows, isCut: false };
  const eventCount = countToReachBytes(sizes, bytes);
  return {
    rows: await selectRows(`header, ${table.sql.body} AS body`, eventCount),
    isCut: eventCount < rows.length,
  };
}

async function readPage(
  table: SqlTable,
  query: PageQuery,
  { ofAllLanes }: { readonly ofAllLanes: boolean },
): Promise<readonly OutboxEntry[]> {
  const { broker, lane, skip, limit, after, except } = query;
  const { mark, keyIn } = table.sql;
  const sqlParameters: unknown[] = [waitingMarkOf(lane === ANY_BROKER ? lane : broker), String(after ?? 0)];
  const conditions = [`${mark} = $1`, "position > CAST($2 AS bigint)"];
  // Leave out the keys that have an event which was left for its service. This must be part of the same statement,
  // because the service may move that event back into this lane at any time.
  conditions.push(
    `(muon_outbox.key IS NULL OR ${keyIn("muon_outbox")} NOT IN (SELECT ${
      keyIn("aside")
    } FROM muon_outbox AS aside
    WHERE ${leftForServiceCondition(table, query, sqlParameters)} AND aside.key IS NOT NULL))`,
  );
  if (!ofAllLanes) conditions.push(isInLaneSql(`$${sqlParameters.push(lane)}`));
  if (except !== undefined) conditions.push(`position NOT IN (${except.map(({ order }) => order).join()})`);
  if (after === undefined) {
    for (const topic of skip) conditions.push(`topic <> $${sqlParameters.push(topic)}`);
  }
  conditions.push(...skipBrokersConditions(query.skippedBrokers, table.sql, sqlParameters));
  const { rows, isCut } = await readEvents(
    table,
    [`WHERE ${conditions.join(" AND ")} ORDER BY ${mark}, position`, ...sqlParameters],
    { limit, bytes: PAGE_BYTES },
  );
  if (rows.some(({ position }) => !Number.isFinite(Number(position)))) throw unexpectedRowsError();
  return rows.map((row) => ({
    position: String(row.position),
    order: Number(row.position),
    event: eventOfRow(row),
    endsPage: isCut && row === rows.at(-1),
  }));
}

/**
 * Returns the SQL condition that a row for the query's broker was left for the service that wrote it. Appends the
 * condition's parameters to `values`.
 */
function leftForServiceCondition(
  { sql: { mark } }: SqlTable,
  { broker, aliases }: PageQuery,
  values: unknown[],
): string {
  const markPatterns = [broker, ...aliases].map((name) =>
    `${leftForServiceMarkOf({ service: "%", broker: name })} %`
  );
  return `${isLeftForServiceSql(mark)} AND (${
    markPatterns.map((pattern) => `refused LIKE $${values.push(pattern)}`).join(" OR ")
  })`;
}

function withoutSkippedEntries(
  entries: readonly OutboxEntry[],
  { skip, skippedBrokers }: PageQuery,
): readonly OutboxEntry[] {
  return entries.filter(({ event }) =>
    event === undefined || !(skip.has(event.topic) || skippedBrokers?.has(event.topic))
  );
}

/**
 * Returns the entries that are blocked by an earlier event with the same key. That event is in another lane, or it
 * waits for the service that wrote it, because another service could not publish it.
 */
async function findBlockedEntries(
  table: SqlTable,
  query: PageQuery & { readonly entries: readonly OutboxEntry[] },
): Promise<readonly OutboxEntry[]> {
  const firstOfKey = await firstPositionsInOtherLanes(table, query);
  return query.entries.filter(({ event, order }) => (firstOfKey.get(event?.key) ?? Infinity) < order);
}

/**
 * For each key of the given entries, returns the position of its first event that is in another lane, or was left for
 * its service. This later query cannot miss an earlier event of a key, because that event was committed before the
 * entry was written.
 */
async function firstPositionsInOtherLanes(
  table: SqlTable,
  query: PageQuery & { readonly entries: readonly OutboxEntry[] },
): Promise<ReadonlyMap<unknown, number>> {
  const { broker, aliases, lane, skip, after = 0, entries } = query;
  const entriesWithKey = entries.filter(({ event }) => event?.key !== undefined);
  if (entriesWithKey.length === 0) return new Map();
  const { mark, isOneOf } = table.sql;
  // Treat the lane for any broker and the common lane as one, because the relay merges these two lanes by position.
  const mergedLane = lane === ANY_BROKER ? COMMON_LANE : lane;
  const sqlParameters: unknown[] = [String(after), entriesWithKey.at(-1)!.position];
  const isForBroker = (name: string): string => `${mark} = $${sqlParameters.push(waitingMarkOf(name))}`;
  const otherLaneConditions = aliases.map(isForBroker);
  if (lane !== broker) {
    otherLaneConditions.push(
      `${isForBroker(broker)} AND ${LANE_OF_ROW} <> $${sqlParameters.push(mergedLane)}`,
    );
  }
  if (mergedLane !== COMMON_LANE && table.namespace === undefined) {
    otherLaneConditions.push(isForBroker(ANY_BROKER));
  }
  const keys = [...new Set(entriesWithKey.map(({ event }) => event!.key!))];
  const hasKey = isOneOf("muon_outbox.key", keys, (value) => `$${sqlParameters.push(value)}`);
  const conditions = [
    "position > CAST($1 AS bigint) AND position < CAST($2 AS bigint)",
    hasKey,
    ...Array.from(skip, (topic) => `topic <> $${sqlParameters.push(topic)}`),
    ...skipBrokersConditions(query.skippedBrokers, table.sql, sqlParameters),
    `(${otherLaneConditions.join(" OR ")})`,
  ];
  // Find the events that were left for a service with a separate `SELECT`. As another `OR` branch of the first
  // `SELECT`, this condition would make SQLite read past all timers.
  const leftForServiceSql = `${leftForServiceCondition(table, query, sqlParameters)} AND ${hasKey}`;
  const firstPositionsSqlOf = (condition: string): string =>
    `SELECT muon_outbox.key, min(position) AS position FROM muon_outbox WHERE ${condition} GROUP BY muon_outbox.key`;
  const rows = await table.read([
    `${firstPositionsSqlOf(conditions.join(" AND "))} UNION ALL ${
      firstPositionsSqlOf(leftForServiceSql)
    } ORDER BY position DESC`,
    ...sqlParameters,
  ]);
  // If a key appears in two rows, the later row overwrites the earlier. The rows are sorted in descending order, so the
  // lower position wins.
  return new Map(rows.map(({ key, position }) => [String(key), Number(position)]));
}
