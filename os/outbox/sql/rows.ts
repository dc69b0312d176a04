/**
 * The rows of the table `muon_outbox`, in SQLite, PostgreSQL and MySQL.
 *
 * Despite its name, the column `refused` holds the state of every row. That value is called the row's mark:
 *
 * | mark                            | meaning                                                              |
 * | ------------------------------- | -------------------------------------------------------------------- |
 * | `NULL`                          | d510b07 has written the row, or somebody has requested a retry.      |
 * | `waits for BROKER`              | The event is due, and is in the lane of that broker.                 |
 * | `waits for BROKER until TIME`   | The event is delayed, and is not due yet.                            |
 * | `lease`                         | The row is not an event, but the lease of a lane in PostgreSQL.      |
 * | `left to SERVICE for BROKER: …` | Another service could not publish the event, so SERVICE will try.    |
 * | `wrong broker BROKER …`         | The event's queues are on another broker. It waits for a reassignment. |
 * | anything else                   | The event was refused, and the mark is the reason.                   |
 *
 * Unlike a new column or table, a mark needs no role that may change the schema. The row's header holds a copy of the
 * mark, from which the mark can be restored.
 *
 * The lane of a service is part of a broker's lane: its rows have the same mark, and a header that begins with the id
 * of the service's lane.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { ANY_BROKER } from "../../../runtime/base/model/event.ts";
import { plainBytes, utf8 } from "../../../runtime/base/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/base/util/fnv.ts";
import type { EntryRefusal, OutboxEntry, TargetService } from "../outbox_store.ts";
import { parseWaitingEvent, type WaitingEvent, WRITE_ID_HEADER } from "../waiting_event.ts";
import { IS_SCHEDULED } from "./tables.ts";

/** A row of a query result. */
export type Row = Readonly<Record<string, unknown>>;

/** A statement with `$1`, `$2`… and their values. */
export type Statement = readonly [sql: string, ...values: unknown[]];

/** The name of the header that holds a copy of the mark (the column `refused`) with which the row was written. */
export const MARK_HEADER = "Micro-Outbox";
/** The name of the header that holds the time from which the event is due, in ms since the epoch. */
export const TIME_HEADER = "Micro-Outbox-Time";
/** The value of the column `refused` in a row that is a lease and not an event. */
export const LEASE_MARK = "lease";
/** The start of the mark of an event whose queues are on another broker. Its broker, a space and the reason follow. */
export const MISDIRECTED_MARK = "wrong broker ";
/** The start of the column `header` for a row in a service's lane. The id of the lane follows. */
const LANE_PREFIX = '{"Micro-Outbox-Lane":"';
/** The id of the lane that is shared by all services that do not have their own lane. */
export const COMMON_LANE = "";

/** The SQL condition that a row has no mark. */
export const IS_UNMARKED = "refused IS NULL";
/**
 * The SQL condition that a row was written in a namespace, which shows as `#` in the header's copy of the mark. The
 * pattern cannot match another header, because only the time follows the mark.
 */
export const HAS_NAMESPACE = `header LIKE '%"${MARK_HEADER}":"%#%'`;
/** The SQL expression for the id of a row's lane. */
export const LANE_OF_ROW: string =
  `CASE WHEN substr(header, 1, ${LANE_PREFIX.length}) = '${LANE_PREFIX}' THEN substr(header, ${
    LANE_PREFIX.length + 1
  }, 16) ELSE '' END`;

/**
 * Returns the SQL condition that a row is in the lane that `parameter` names. The `CASE` hides the comparison from the
 * planner. With a plain `=`, PostgreSQL would expect few matching rows, and sort the whole backlog for each page.
 */
export function isInLaneSql(parameter: string): string {
  return `CASE WHEN ${LANE_OF_ROW} = ${parameter} THEN 1 ELSE 0 END <> 0`;
}

/** Matches the mark of a waiting event. The groups are the broker and, for a delayed event, the due time. */
export const WAITING_MARK_PATTERN: RegExp = /^waits for (\S+)(?: until (\S+))?$/;

/**
 * Returns the mark (the value of the column `refused`) for an event that waits for `broker`, and is due now or at the
 * time `at`. The marks of one broker sort by due time.
 */
export function waitingMarkOf(broker: string, at?: number): string {
  return `waits for ${broker}${at === undefined ? "" : ` until ${new Date(Math.ceil(at)).toISOString()}`}`;
}

/**
 * Returns the prefix of the marks of rows that were left for the service that wrote them. In a mark, a space and the
 * reason follow the prefix.
 */
export function leftForServiceMarkOf({ service, broker }: TargetService): string {
  return `left to ${service} for ${broker}:`;
}

/**
 * Returns the SQL condition that a row was left for the service that wrote it, because another service could not
 * publish it.
 *
 * @param mark The SQL expression for the column `refused`, compared byte by byte.
 */
export function isLeftForServiceSql(mark: string): string {
  return `${mark} > 'left to ' AND ${mark} < 'left to!'`;
}

/** Returns the id of a service's lane: 16 hexadecimal digits. */
export function laneIdOf(service: string): string {
  return fnv1a64(utf8(service));
}

/** Whether an event is in the lane of a service. */
export function hasOwnLane({ header }: WaitingEvent): boolean {
  return "Micro-Outbox-Lane" in header;
}

/** The values of a new row. `mark` is for the column `refused`. */
export interface EventColumns extends Readonly<Record<"id" | "topic" | "header" | "mark", string>> {
  /** The event's key. */
  readonly key: string | null;
  /** The encoded event. */
  readonly body: Uint8Array;
}

/** Returns the column values of the row that stores an event. */
export function columnsOf(
  { id, topic, key, header, body, broker = ANY_BROKER, time, at, lane }: WaitingEvent,
): EventColumns {
  const mark = waitingMarkOf(broker, at);
  const headers = JSON.stringify({ ...header, [MARK_HEADER]: mark, [TIME_HEADER]: String(time) });
  const headerJsonWithLane = lane === undefined ? headers : `${LANE_PREFIX}${lane}",${headers.slice(1)}`;
  return { id, topic, key: key ?? null, header: headerJsonWithLane, body, mark };
}

/**
 * Returns the SQL condition for the delayed events of a namespace. The namespace is inserted unescaped, because a valid
 * namespace needs no quoting.
 */
export function isTimerInNamespaceSql(namespace: string | undefined): string {
  // The namespace is found in the mark, because the name of a broker ends with `#` and its namespace.
  return `${IS_SCHEDULED} AND refused ${
    namespace === undefined ? "NOT LIKE '%#%'" : `LIKE '%#${namespace} until %'`
  }`;
}

/** Returns the due time in a row's mark, in ms since the epoch; `Infinity` if the mark has no time. */
export function dueTimeOfMark(mark: unknown): number {
  return new Date(WAITING_MARK_PATTERN.exec(String(mark))?.[2] ?? "").getTime() || Infinity;
}

/**
 * Returns the error for result rows that have an unexpected shape, because the program's database client has
 * transformed them.
 */
export function unexpectedRowsError(): MuonError {
  return new OddRowsError(
    "failed_precondition",
    "The database's client returns rows of another shape than the outbox has asked for: turn off its settings that transform rows or values",
    { id: "muon.outbox" },
  );
}

/** Whether an error comes from {@link unexpectedRowsError}. */
export function isUnexpectedRowsError(error: unknown): boolean {
  return error instanceof OddRowsError;
}

class OddRowsError extends MuonError {}

/**
 * Returns the statement that marks a row as refused, with the reason. The statement also checks the event's id, except
 * for a damaged row, which has no id to check.
 */
export function refusalStatementOf(
  { position, event }: OutboxEntry,
  { reason, leftTo, wrongBroker }: EntryRefusal,
): Statement {
  // Change the write's id, because a wrong broker has stored the event, and would drop the next attempt as a copy.
  const newWriteId = `header = replace(header, '"${WRITE_ID_HEADER}":"', '"${WRITE_ID_HEADER}":"+')`;
  const changes = wrongBroker === undefined ? "refused = $1" : `refused = $1, ${newWriteId}`;
  const updateSql = `UPDATE muon_outbox SET ${changes} WHERE position = CAST($2 AS bigint)`;
  const mark = wrongBroker !== undefined
    ? `${MISDIRECTED_MARK}${wrongBroker} ${reason}`
    : leftTo === undefined
    ? reason
    : `${leftForServiceMarkOf(leftTo)} ${reason}`;
  return event === undefined
    ? [updateSql, mark, position]
    : [`${updateSql} AND id = $3`, mark, position, event.id];
}

/**
 * Converts the column `body`, in whichever type the client returns it, to a `Uint8Array`. Returns `undefined` if the
 * value is not binary data.
 */
export function bytesOfBody(body: unknown): Uint8Array | undefined {
  if (ArrayBuffer.isView(body)) return plainBytes(body as Uint8Array);
  // Unlike `instanceof`, this also recognizes a buffer of another realm, as in Jest.
  const isBuffer = Object.prototype.toString.call(body) === "[object ArrayBuffer]";
  return isBuffer || Array.isArray(body) ? new Uint8Array(body as ArrayLike<number>) : undefined;
}

/** Returns the event of a row; `undefined` if the row is damaged. */
export function eventOfRow({ id, topic, key, header, body }: Row): WaitingEvent | undefined {
  try {
    return parseWaitingEvent({
      id,
      topic,
      key,
      header: JSON.parse(String(header)),
      body: bytesOfBody(body),
    });
  } catch {
    return undefined;
  }
}
