/**
 * The records that the outbox's method `first` writes to the table `muon_handled`, to detect repeated events and keys.
 *
 * Every claim writes a common row, which holds the id under the handler name that earlier releases use. Nodes of those
 * releases detect a repeat by that row. But several methods, services and events can map to the same common row. So a
 * claim also writes its own rows, and a marker row which says that the common row is only a copy. A common row without
 * that marker counts as handled for all handlers that map to it. The marker cannot be a column, because earlier
 * releases insert rows without naming their columns.
 *
 * @module
 */

import { nameIn } from "../../../runtime/system/namespace.ts";

/** A second in µs. */
const MICROS_PER_SECOND = 1_000_000;
/**
 * The fraction of a second, in µs, that marks a row's time if the row was written together with a unique event id.
 * Earlier releases recognize such rows by this fraction.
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
  /** The row that all releases of muon read and write for this claim. */
  readonly common: HandledRow;
  /** The current time, in µs since the epoch. */
  readonly now: number;
}

interface EventClaim extends BaseClaim {
  /** The event's unique id. */
  readonly uniqueId: string;
  /** A time before which the event cannot have been handled, in µs since the epoch. */
  readonly notBefore: number;
  /** Whether the program passed the event's id as a string, and so may also have meant it as its own key. */
  readonly mayBeKey: boolean;
}

/** A claim for a key that the program has chosen. */
export interface KeyClaim extends BaseClaim {
  /** The handler names under which the claim writes its own rows. If the list is empty, only the common row is written. */
  readonly owners: readonly string[];
  /** Whether the owner is a scope. Other methods in the same scope may have different common rows. @default {false} */
  readonly isScope?: boolean;
  /** Called if the claim succeeds although earlier releases would treat it as a repeat. @default {nothing is called} */
  readonly onChangedResult?: () => void;
}

/** Access to the table `muon_handled` within a transaction. Times are in µs since the epoch. */
export interface HandledRows<Inserted = Promise<boolean>, Time = Promise<number | undefined>> {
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
  { common: commonRow, now, uniqueId, notBefore, mayBeKey }: EventClaim,
  rows: AnyRows,
): StatementGenerator<boolean> {
  const handledTime = now - now % MICROS_PER_SECOND + UNIQUE_ID_TIME_FRACTION;
  if (!(yield rows.insert({ ...commonRow, id: uniqueId }, handledTime))) return false;
  if (yield rows.insert(commonRow, handledTime)) {
    if (!mayBeKey) yield markAsCopy(commonRow, handledTime, rows);
    return true;
  }
  const writtenAt = Number((yield rows.timeOf(commonRow)) ?? 0);
  const belongsToOtherEvent = writtenAt % MICROS_PER_SECOND === UNIQUE_ID_TIME_FRACTION ||
    writtenAt < notBefore;
  return belongsToOtherEvent || (!mayBeKey && (yield* isCopy(commonRow, rows)));
}

function* recordKey(claim: KeyClaim, rows: AnyRows): StatementGenerator<boolean> {
  const { common: commonRow, now, owners, isScope, onChangedResult } = claim;
  const isNew = Boolean(yield rows.insert(commonRow, now));
  if (owners.length === 0) return isNew;
  if (isNew) yield markAsCopy(commonRow, now, rows);
  else if (!(yield* isCopy(commonRow, rows))) {
    if (isScope) yield* adoptCommonRow(claim, rows);
    return false;
  }
  for (const handlerName of owners) {
    if (!(yield rows.insert({ ...commonRow, handler: handlerName }, now))) return false;
  }
  if (!isNew) onChangedResult?.();
  return true;
}

/**
 * Copies an existing common row to the scope's own rows, so that the key counts as handled for all methods in the
 * scope. The new rows get the same time as the common row, so that they expire together.
 */
function* adoptCommonRow(
  { common: commonRow, now, owners }: KeyClaim,
  rows: AnyRows,
): StatementGenerator<void> {
  const writtenAt = Number((yield rows.timeOf(commonRow)) ?? now);
  for (const handlerName of owners) yield rows.insert({ ...commonRow, handler: handlerName }, writtenAt);
}

/**
 * Inserts the marker row which says that a common row is only a copy. Old rows are deleted in batches, so the marker
 * gets a later time than the copy: the copy must not outlive its marker.
 */
function markAsCopy(commonRow: HandledRow, time: number, rows: AnyRows): unknown {
  return rows.insert(copyMarkerOf(commonRow), time + MICROS_PER_SECOND);
}

function* isCopy(commonRow: HandledRow, rows: AnyRows): StatementGenerator<boolean> {
  return (yield rows.timeOf(copyMarkerOf(commonRow))) !== undefined;
}

function copyMarkerOf({ id, handler }: HandledRow): HandledRow {
  return { id, handler: `copy for ${handler}` };
}
