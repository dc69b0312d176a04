/**
 * The records that the outbox's method `first` writes to the table `muon_handled`, to detect repeated events and keys.
 *
 * A claim writes its own row: the event's unique id under its queue, or the key under its scope. It also reads the
 * common row, which holds the event's id or the key under a handler name that several methods, services and events can
 * share. That row is the only record of releases up to eefecb9, and of `first(tx, "text")` in a subscriber of 0.1.0. So
 * it counts as handled for all handlers that map to it, unless a marker row says that it is only a copy of an own row.
 *
 * @module
 */

import { nameIn } from "../../../runtime/base/system/namespace.ts";

/** A second in µs. */
const MICROS_PER_SECOND = 1_000_000;
/**
 * The fraction of a second, in µs, that marks a row's time if the row was written together with a unique event id.
 * A common row with this fraction belongs to another event, whose own row has its unique id.
 */
const UNIQUE_ID_TIME_FRACTION = 999_999;

/** The primary key of a row of `muon_handled`. */
export interface HandledRow {
  /** The event id or key, which is stored in the column `event`. */
  readonly id: string;
  /** The name of the handler, including its namespace. */
  readonly handler: string;
}

/** A handler's claim to be the first that handles an event or a key. */
export type Claim = EventClaim | KeyClaim;

interface BaseClaim {
  /** The common row. */
  readonly common: HandledRow;
  /** The current time, in µs since the epoch. */
  readonly now: number;
}

interface EventClaim extends BaseClaim {
  /** The event's unique id. */
  readonly uniqueId: string;
  /** A time before which the event cannot have been handled, in µs since the epoch. */
  readonly notBefore: number;
}

/** A claim for a key that the program has chosen. */
export interface KeyClaim extends BaseClaim {
  /** The handler names under which the claim writes its own rows. */
  readonly owners: readonly string[];
  /** Whether the claim also writes the common row, which is all that a running call without a scope may read. */
  readonly adopt: boolean;
}

/** Access to the table `muon_handled` within a transaction. Times are in µs since the epoch. */
export interface HandledRows<Inserted = Promise<boolean>, Time = Promise<number | undefined>> {
  /**
   * Whether reading a missing row would lock its neighbours, or leave a placeholder. A claim then looks for the common
   * row by inserting a copy. @default {false}
   */
  readonly readsOnlyExistingRows?: boolean;
  /** Inserts a row. Returns `false` if the row already exists. */
  insert(row: HandledRow, time: number): Inserted;
  /** Returns the time of a row; `undefined` if it does not exist. */
  timeOf(row: HandledRow): Time;
}

type AnyRows = HandledRows<unknown, unknown>;

/**
 * A generator that yields the return value of each statement, and is resumed with the resolved value. So the same
 * procedure works for synchronous and asynchronous databases.
 */
type StatementGenerator<T> = Generator<unknown, T, unknown>;

/** Records a claim. Returns `false` if the event or key was handled before. */
export async function recordClaim(claim: Claim, rows: HandledRows): Promise<boolean> {
  const statementGenerator = claimStatementsOf(claim, rows);
  let step = statementGenerator.next();
  while (!step.done) step = statementGenerator.next(await step.value);
  return step.value;
}

/** The synchronous variant of {@link recordClaim}, for SQLite. */
export function recordClaimSync(claim: Claim, rows: HandledRows<boolean, number | undefined>): boolean {
  const statementGenerator = claimStatementsOf(claim, rows);
  let step = statementGenerator.next();
  while (!step.done) step = statementGenerator.next(step.value);
  return step.value;
}

/** Returns the value of the column `handler` for the rows that record when a topic's timers were last moved or canceled. */
export function timerHandlerNameOf(topic: string, namespace: string | undefined): string {
  return nameIn(namespace, `timer ${topic}`);
}

function claimStatementsOf(claim: Claim, rows: AnyRows): StatementGenerator<boolean> {
  return "uniqueId" in claim ? recordEvent(claim, rows) : recordKey(claim, rows);
}

function* recordEvent(
  { common: commonRow, now, uniqueId, notBefore }: EventClaim,
  rows: AnyRows,
): StatementGenerator<boolean> {
  const handledTime = now - now % MICROS_PER_SECOND + UNIQUE_ID_TIME_FRACTION;
  if (!(yield rows.insert({ ...commonRow, id: uniqueId }, handledTime))) return false;
  if (rows.readsOnlyExistingRows && (yield* insertCopy(commonRow, handledTime, rows))) return true;
  const writtenAt = (yield rows.timeOf(commonRow)) as number | undefined;
  if (writtenAt === undefined) return true;
  const belongsToOtherEvent = writtenAt % MICROS_PER_SECOND === UNIQUE_ID_TIME_FRACTION ||
    writtenAt < notBefore;
  return belongsToOtherEvent || (yield* isCopy(commonRow, rows));
}

function* recordKey(
  { common: commonRow, now, owners, adopt }: KeyClaim,
  rows: AnyRows,
): StatementGenerator<boolean> {
  const isNew = (adopt || rows.readsOnlyExistingRows) && (yield* insertCopy(commonRow, now, rows));
  // Write before reading, because a transaction of SQLite that has begun with a read does not wait for the write lock.
  for (const handler of owners) {
    if (!(yield rows.insert({ ...commonRow, handler }, now))) return false;
  }
  return isNew || (yield rows.timeOf(commonRow)) === undefined || (yield* isCopy(commonRow, rows));
}

/**
 * Inserts a common row with the marker which says that it is only a copy. Returns `false` if the row already exists.
 * Old rows are deleted in batches, so the marker gets a later time than the copy: the copy must not outlive its marker.
 */
function* insertCopy(commonRow: HandledRow, time: number, rows: AnyRows): StatementGenerator<boolean> {
  if (!(yield rows.insert(commonRow, time))) return false;
  yield rows.insert(copyMarkerOf(commonRow), time + MICROS_PER_SECOND);
  return true;
}

function* isCopy(commonRow: HandledRow, rows: AnyRows): StatementGenerator<boolean> {
  return (yield rows.timeOf(copyMarkerOf(commonRow))) !== undefined;
}

function copyMarkerOf({ id, handler }: HandledRow): HandledRow {
  return { id, handler: `copy for ${handler}` };
}
