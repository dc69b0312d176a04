/**
 * What an outbox in SQL does within one transaction of the program.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import type { EventName } from "../outbox_entries.ts";
import type { WaitingEvent } from "../waiting_event.ts";
import type { Claim } from "./handled.ts";

/** An event that is about to be stored. */
export interface NewEvent extends WaitingEvent {
  /** Whether it is an event for later whose id the program has chosen. Only such an event can replace another. */
  readonly isNamedTimer: boolean;
}

/** Writes within a transaction. In SQLite, the methods return their results at once. */
export interface Writer {
  /** Adds events in their order. Events with the same key are published in the order of their commits. */
  add(events: readonly NewEvent[]): Promise<void> | void;
  /** Deletes an event that is not due yet. Returns whether there was one. */
  cancel(timer: EventName): Promise<boolean> | boolean;
  /** Notes that an id is handled. Returns `false` if that was noted before. */
  first(claim: Claim): Promise<boolean> | boolean;
}

/** Returns the keys that a transaction must lock, each once. Events for later are ordered by their time, and need no lock. */
export function keysToLock(events: readonly NewEvent[]): string[] {
  const keys = events.flatMap(({ key, at }) =>
    key === undefined || key === null || at !== undefined ? [] : [key]
  );
  return [...new Set(keys)].sort();
}

/** Leaves out the timers that a later event of the same list replaces. */
export function withoutReplaced(events: readonly NewEvent[]): readonly NewEvent[] {
  const nameOf = ({ topic, id }: EventName): string => `${topic} ${id}`;
  const timers = events.filter((event) => event.isNamedTimer);
  const lastByName = new Map(timers.map((timer) => [nameOf(timer), timer]));
  return events.filter((event) => !event.isNamedTimer || lastByName.get(nameOf(event)) === event);
}

/** Returns the error for a connection on which no transaction is open, or not the transaction that the call began in. */
export function noOpenTransaction(howToBegin: string): TypeError {
  return new TypeError(
    `The connection has no open transaction: write ${howToBegin} before, and await the outbox before the transaction ends`,
  );
}

/** Returns the error for the object of a transaction that is over. */
export function transactionHasEnded(): MuonError {
  return new MuonError("aborted", "The transaction has ended, or has lost its connection", {
    id: "muon.outbox",
  });
}
