/**
 * The rows of the table `muon_outbox`, in SQLite, PostgreSQL and MySQL.
 *
 * The column `refused` holds the mark of a row:
 *
 * | mark                          | the row                                                    |
 * | ----------------------------- | ---------------------------------------------------------- |
 * | `NULL`                        | is of an earlier release, or somebody asks for another try |
 * | `waits for BROKER`            | is in the lane of that broker                              |
 * | `waits for BROKER until TIME` | is not due yet                                             |
 * | `lease`                       | is no event, but the lease of a lane in PostgreSQL         |
 * | `left to SERVICE for BROKER: …` | is refused by another service, and is taken back by its own |
 * | anything else                 | is refused for that reason                                 |
 *
 * Earlier releases publish only rows with `NULL`, so they send none to the wrong broker, and none early. And unlike a new
 * column or table, a mark needs no role that may change the schema. The header keeps a copy, from which a mark is restored.
 *
 * The lane of a service is a part of a broker's lane: its rows have the same mark, and a header that begins with the id of
 * the lane. So earlier releases publish them, too, and keep the order of all keys.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import { ANY_BROKER } from "../../../runtime/model/event.ts";
import { plainBytes, utf8 } from "../../../runtime/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/util/fnv.ts";
import type { Heir, OutboxEntry, Refusal } from "../outbox_store.ts";
import { eventFrom, type WaitingEvent } from "../waiting_event.ts";
import { IS_SCHEDULED } from "./tables.ts";

/** A row of a result. */
export type Row = Readonly<Record<string, unknown>>;

/** A statement with `$1`, `$2`… and their values. */
export type Statement = readonly [sql: string, ...values: unknown[]];

/** Header with the mark that the row was written with. */
export const MARK_HEADER = "Micro-Outbox";
/** Header with the time from which the event is due, in ms since the epoch. */
export const TIME_HEADER = "Micro-Outbox-Time";
/** The mark of a lease. */
export const LEASE_MARK = "lease";
/** How the header of a row in a service's lane begins. The id of the lane follows. */
const LANE_PREFIX = '{"Micro-Outbox-Lane":"';
/** The id of the lane that all services without a lane of their own share. */
export const COMMON_LANE = "";

/** Whether a row has no mark. */
export const IS_UNMARKED = "refused IS NULL";
/** Whether a row was written in a namespace. In the header, only the time follows the mark. */
export const HAS_NAMESPACE = `header LIKE '%"${MARK_HEADER}":"%#%'`;
/** The id of a row's lane. */
export const LANE_OF_ROW: string =
  `CASE WHEN substr(header, 1, ${LANE_PREFIX.length}) = '${LANE_PREFIX}' THEN substr(header, ${
    LANE_PREFIX.length + 1
  }, 16) ELSE '' END`;

/**
 * Returns the condition that a row is in the lane of a parameter. With a plain `=`, PostgreSQL would expect few such rows,
 * and sort the whole backlog for each page.
 */
export function isInLane(parameter: string): string {
  return `CASE WHEN ${LANE_OF_ROW} = ${parameter} THEN 1 ELSE 0 END <> 0`;
}

/** Matches the mark of an event that is not refused: its broker, and its time. */
export const MARK: RegExp = /^waits for (\S+)(?: until (\S+))?$/;

/** Returns the mark of an event for a broker, which is due now or at a time. Marks of one broker sort by their time. */
export function markOf(broker: string, at?: number): string {
  return `waits for ${broker}${at === undefined ? "" : ` until ${new Date(Math.ceil(at)).toISOString()}`}`;
}

/** Returns how the marks of the rows that are left to a service begin. A space and the reason follow. */
export function leftMarkOf({ service, broker }: Heir): string {
  return `left to ${service} for ${broker}:`;
}

/**
 * Returns the condition that a row is left to its service.
 *
 * @param mark The column `refused`, compared byte by byte.
 */
export function isLeft(mark: string): string {
  return `${mark} > 'left to ' AND ${mark} < 'left to!'`;
}

/** Returns the id of a service's lane: 16 hexadecimal digits. */
export function laneOf(service: string): string {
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

/** Returns the row for an event. */
export function columnsOf(
  { id, topic, key, header, body, broker = ANY_BROKER, time, at, lane }: WaitingEvent,
): EventColumns {
  const mark = markOf(broker, at);
  const headers = JSON.stringify({ ...header, [MARK_HEADER]: mark, [TIME_HEADER]: String(time) });
  const withLane = lane === undefined ? headers : `${LANE_PREFIX}${lane}",${headers.slice(1)}`;
  return { id, topic, key: key ?? null, header: withLane, body, mark };
}

/** Returns the condition for the rows of a namespace that are not due yet. A valid namespace needs no quoting. */
export function isTimerOf(namespace: string | undefined): string {
  // The name of a broker ends with its namespace.
  return `${IS_SCHEDULED} AND refused ${
    namespace === undefined ? "NOT LIKE '%#%'" : `LIKE '%#${namespace} until %'`
  }`;
}

/** Returns when a row with a mark is due, in ms since the epoch; `Infinity` if the mark has no time. */
export function dueOf(mark: unknown): number {
  return new Date(MARK.exec(String(mark))?.[2] ?? "").getTime() || Infinity;
}

/** Returns the error for rows that the program's client has changed. */
export function oddRows(): MuonError {
  return new MuonError(
    "failed_precondition",
    "The database's client returns rows of another shape than the outbox has asked for: turn off its settings that transform rows or values",
    { id: "muon.outbox" },
  );
}

/** Whether a query has failed with {@link oddRows}. A client's own errors are no `MuonError`. */
export function isOddRows(error: unknown): boolean {
  return error instanceof MuonError && error.status === "failed_precondition";
}

/** Returns the statement that sets a row aside, with the reason. A damaged row has no id that could be checked. */
export function refusalOf({ position, event }: OutboxEntry, { reason, leftTo, movedTo }: Refusal): Statement {
  if (movedTo !== undefined) return moveOf(position, event!, movedTo);
  const update = "UPDATE muon_outbox SET refused = $1 WHERE position = CAST($2 AS bigint)";
  const mark = leftTo === undefined ? reason : `${leftMarkOf(leftTo)} ${reason}`;
  return event === undefined ? [update, mark, position] : [`${update} AND id = $3`, mark, position, event.id];
}

/** Returns the statement that gives a row to the lane of another broker, also in the header's copy of its mark. */
function moveOf(position: string, { id, header }: WaitingEvent, broker: string): Statement {
  const inHeader = (lane: string): string => `"${MARK_HEADER}":"${markOf(lane)}`;
  return [
    "UPDATE muon_outbox SET refused = $1, header = replace(header, $2, $3) WHERE position = CAST($4 AS bigint) AND id = $5",
    markOf(broker),
    inHeader(MARK.exec(header[MARK_HEADER] ?? "")?.[1] ?? ANY_BROKER),
    inHeader(broker),
    position,
    id,
  ];
}

/** Converts the column `body` from the form that a client returns. Returns `undefined` if the value is no bytes. */
export function bytesOfBody(body: unknown): Uint8Array | undefined {
  if (ArrayBuffer.isView(body)) return plainBytes(body as Uint8Array);
  // Unlike `instanceof`, this also recognizes a buffer of another realm, as in Jest.
  const isBuffer = Object.prototype.toString.call(body) === "[object ArrayBuffer]";
  return isBuffer || Array.isArray(body) ? new Uint8Array(body as ArrayLike<number>) : undefined;
}

/** Returns the event of a row; `undefined` if the row is damaged. */
export function eventOf({ id, topic, key, header, body }: Row): WaitingEvent | undefined {
  try {
    return eventFrom({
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
