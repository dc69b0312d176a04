/**
 * The operations of an SQL outbox within one transaction of the program.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { EventName } from "../outbox_entries.ts";
import type { WaitingEvent } from "../waiting_event.ts";
import type { Claim } from "./handled.ts";

/** An event that is about to be stored. */
export interface NewEvent extends WaitingEvent {
  /** Whether this is a delayed event whose id the program has chosen. Only such an event can replace an earlier event. */
  readonly isNamedTimer: boolean;
}

/** Writes to the outbox within a transaction. In SQLite, the methods are synchronous. */
export interface OutboxWriter {
  /** Adds events in their order. Events with the same key are published in the order of their commits. */
  add(events: readonly NewEvent[]): Promise<void> | void;
  /** Deletes a delayed event that is not due yet. Returns whether there was such an event. */
  cancel(timer: EventName): Promise<boolean> | boolean;
  /** Records that an event or key has been handled. Returns `false` if that was already recorded. */
  first(claim: Claim): Promise<boolean> | boolean;
}

/**
 * Returns the event keys that a transaction must lock, sorted and without duplicates. Delayed events need no lock,
 * because their due time decides their order.
 */
export function keysToLock(events: readonly NewEvent[]): string[] {
  const keys = events.flatMap(({ key, at }) =>
    key === undefined || key === null || at !== undefined ? [] : [key]
  );
  return [...new Set(keys)].sort();
}

/** Returns the events without the timers that a later event in the same list replaces. */
export function withoutReplacedTimers(events: readonly NewEvent[]): readonly NewEvent[] {
  const timerKeyOf = ({ topic, id }: EventName): string => `${topic} ${id}`;
  const timerEvents = events.filter((event) => event.isNamedTimer);
  const lastByName = new Map(timerEvents.map((timer) => [timerKeyOf(timer), timer]));
  return events.filter((event) => !event.isNamedTimer || lastByName.get(timerKeyOf(event)) === event);
}

/**
 * Returns the error for a connection that has no open transaction, or whose open transaction is not the transaction in
 * which the call began.
 */
export function noOpenTransactionError(howToBegin: string): TypeError {
  return new TypeError(
    `The connection has no open transaction: write ${howToBegin} before, and await the outbox before the transaction ends`,
  );
}

/** Returns the error for a transaction object whose transaction has already ended. */
export function transactionEndedError(): MuonError {
  return new MuonError("aborted", "The transaction has ended, or has lost its connection", {
    id: "muon.outbox",
  });
}
