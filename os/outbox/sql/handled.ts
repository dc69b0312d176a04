/**
 * What `first` records in the table `muon_handled`.
 *
 * Every claim writes a common row, which has the id under the name that earlier releases give the handler. Their nodes
 * find a repeat by that row. But several methods, services and events may have the same common row, so a claim also has
 * rows of its own, and a further row notes that the common row is only a copy. A common row without that note counts for
 * all who share it. The note cannot be a column, because earlier releases insert rows without naming their columns.
 *
 * @module
 */

import { nameIn } from "../../../runtime/system/namespace.ts";

/** A second in µs. */
const SECOND = 1_000_000;
/** The fraction of a second, in µs, by which earlier releases recognize a row that was written with a unique id. */
const WITH_UNIQUE_ID = 999_999;

/** The primary key of a row. */
export interface HandledRow {
  /** The column `event`. */
  readonly id: string;
  /** Names a handler and its namespace. */
  readonly handler: string;
}

/** A handler's claim to be the first that handles an event or a key. */
export type Claim = EventClaim | KeyClaim;

interface BaseClaim {
  /** The row that all releases read and write. */
  readonly common: HandledRow;
  /** The current time, in µs since the epoch. */
  readonly now: number;
}

interface EventClaim extends BaseClaim {
  /** The event's unique id. */
  readonly uniqueId: string;
  /** A time before which the event cannot have been handled, in µs since the epoch. */
  readonly notBefore: number;
  /** Whether the program has passed the event's id as a text, which it may also mean as a key. */
  readonly mayBeKey: boolean;
}

/** A claim for an id of the program. */
export interface KeyClaim extends BaseClaim {
  /** The handlers of the claim's own rows. If there are none, the common row is the whole record. */
  readonly owners: readonly string[];
  /** Whether the owner is a scope, whose other members may have other common rows. @default {false} */
  readonly isScope?: boolean;
  /** Called if the claim succeeds although earlier releases would take it for a repeat. @default {nothing} */
  readonly onChangedResult?: () => void;
}

/** The table, within a transaction. Times are in µs since the epoch. */
export interface HandledRows<Inserted = Promise<boolean>, Time = Promise<number | undefined>> {
  /** Adds a row. Returns `false` if it exists. */
  insert(row: HandledRow, time: number): Inserted;
  /** Returns the time of a row; `undefined` if it does not exist. */
  timeOf(row: HandledRow): Time;
}

type AnyRows = HandledRows<unknown, unknown>;

/** Yields the result of each statement and gets its value back, so that one procedure works with and without promises. */
type Steps<T> = Generator<unknown, T, unknown>;

/** Records a claim. Returns `false` if it is a repeat. */
export async function record(claim: Claim, rows: HandledRows): Promise<boolean> {
  const steps = stepsOf(claim, rows);
  let step = steps.next();
  while (!step.done) step = steps.next(await step.value);
  return step.value;
}

/** As {@link record}, for SQLite. */
export function recordSync(claim: Claim, rows: HandledRows<boolean, number | undefined>): boolean {
  const steps = stepsOf(claim, rows);
  let step = steps.next();
  while (!step.done) step = steps.next(step.value);
  return step.value;
}

/** Returns the column `handler` of the rows that note when the timers of a topic were last moved or canceled. */
export function timersOf(topic: string, namespace: string | undefined): string {
  return nameIn(namespace, `timer ${topic}`);
}

function stepsOf(claim: Claim, rows: AnyRows): Steps<boolean> {
  return "uniqueId" in claim ? recordEvent(claim, rows) : recordKey(claim, rows);
}

function* recordEvent(
  { common, now, uniqueId, notBefore, mayBeKey }: EventClaim,
  rows: AnyRows,
): Steps<boolean> {
  const time = now - now % SECOND + WITH_UNIQUE_ID;
  if (!(yield rows.insert({ ...common, id: uniqueId }, time))) return false;
  if (yield rows.insert(common, time)) {
    if (!mayBeKey) yield noteCopy(common, time, rows);
    return true;
  }
  const written = Number((yield rows.timeOf(common)) ?? 0);
  const isOfAnotherEvent = written % SECOND === WITH_UNIQUE_ID || written < notBefore;
  return isOfAnotherEvent || (!mayBeKey && (yield* isCopy(common, rows)));
}

function* recordKey(claim: KeyClaim, rows: AnyRows): Steps<boolean> {
  const { common, now, owners, isScope, onChangedResult } = claim;
  const isNew = Boolean(yield rows.insert(common, now));
  if (owners.length === 0) return isNew;
  if (isNew) yield noteCopy(common, now, rows);
  else if (!(yield* isCopy(common, rows))) {
    if (isScope) yield* adoptCommonRow(claim, rows);
    return false;
  }
  for (const handler of owners) {
    if (!(yield rows.insert({ ...common, handler }, now))) return false;
  }
  if (!isNew) onChangedResult?.();
  return true;
}

/** Makes a common row count for all members of a scope. The new row gets the same time, so that both expire together. */
function* adoptCommonRow({ common, now, owners }: KeyClaim, rows: AnyRows): Steps<void> {
  const written = Number((yield rows.timeOf(common)) ?? now);
  for (const handler of owners) yield rows.insert({ ...common, handler }, written);
}

/** Old rows are deleted in batches. The note has a later time than the copy, so that the copy does not outlast it. */
function noteCopy(common: HandledRow, time: number, rows: AnyRows): unknown {
  return rows.insert(noteOf(common), time + SECOND);
}

function* isCopy(common: HandledRow, rows: AnyRows): Steps<boolean> {
  return (yield rows.timeOf(noteOf(common))) !== undefined;
}

function noteOf({ id, handler }: HandledRow): HandledRow {
  return { id, handler: `copy for ${handler}` };
}
