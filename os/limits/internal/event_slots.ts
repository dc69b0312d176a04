/**
 * Finds the time at which a limiter admits an event, and stores what the event needs when it is redelivered.
 *
 * @module
 */

import type { Invocation } from "../../../runtime/base/model/interceptor.ts";
import type { ServerCall } from "../../../runtime/server/server_call.ts";
import { digest } from "../../responses/digest.ts";
import { BOOKING_WITHOUT_EVENT_ID, type LimitsPerKey, tryAdmit } from "./admission.ts";
import { type EventWaitRecord, LIMIT_ENTRY_TTL_MARGIN } from "./limiter_store.ts";
import type { LeaseAddress } from "./lease.ts";
import type { RecheckScheduler } from "./rechecks.ts";

/** A shared limit as one service uses it. */
export interface LimitInService {
  /** Identifies the limit within a subscription. It is stored as {@link EventWaitRecord.limit}. */
  readonly limit: string;
  /** The rate limit and the concurrency limit. */
  readonly limits: LimitsPerKey;
  /** Schedules the early redeliveries of the events that this limit has postponed. */
  readonly rechecks: RecheckScheduler;
}

/** A call or an event, together with the limit and the limiter state that apply to it. */
export interface LimitedCall extends LeaseAddress, LimitInService {
  /** The call or the event. */
  readonly call: Invocation;
}

/** The store entry that holds the {@link EventWaitRecord} of one delivery. */
export interface WaitEntry {
  /** The entry's name in the store, or `undefined` if the event cannot be recognized at its next delivery. */
  readonly name: string | undefined;
  /** The entry's current value in the store, if there is one. */
  stored: EventWaitRecord | undefined;
}

/** Options of {@link tryAdmitEvent}. */
export interface AdmitEventOptions {
  /** The event's wait entry. {@link tryAdmitEvent} keeps it up to date. */
  readonly entry: WaitEntry;
  /** Whether to check the limit without taking a time slot or a lease. @default {false} */
  readonly isDryRun?: boolean;
}

/**
 * Tries to admit an event. Returns the time until which the event has to wait, or `undefined` if it is admitted (or
 * would be, in a dry run).
 */
export async function tryAdmitEvent(
  limitedCall: LimitedCall,
  { entry, isDryRun: onlyAsks = false }: AdmitEventOptions,
): Promise<number | undefined> {
  const { gates: limiterStore, name, id, limits, rechecks } = limitedCall;
  const bookingName = limits.pace && bookingNameOf(limitedCall);
  const horizon = rechecks.horizon(limiterStore.system.clock);
  const bookedSlotAt = bookingName === undefined
    ? BOOKING_WITHOUT_EVENT_ID
    : await limiterStore.booked(bookingName);
  const { until: dueAt, wait: waitRecord } = await limiterStore.change(name, (limiter, now, bookings) => {
    const dueAt = tryAdmit(limiter, { id, waits: true, booked: bookedSlotAt, horizon, isDryRun: onlyAsks }, {
      ...limits,
      now,
    })?.until;
    // Keep the booking due if the event waits only for a lease, or has passed a dry run and goes on to the
    // interceptors.
    const isDue = dueAt === Infinity || (onlyAsks && dueAt === undefined);
    const slotToBook = isDue ? Math.min(bookedSlotAt ?? now, now) : dueAt;
    if (bookingName !== undefined && slotToBook !== bookedSlotAt) bookings.set(bookingName, slotToBook);
    const recordIfAdmitted = onlyAsks ? entry.stored : undefined;
    const waitRecord = dueAt === undefined
      ? recordIfAdmitted
      : waitRecordFor(limitedCall, entry, { until: dueAt, horizon });
    if (entry.name !== undefined && waitRecord !== entry.stored) bookings.set(entry.name, waitRecord);
    return { until: dueAt, wait: waitRecord };
  });
  entry.stored = waitRecord;
  return dueAt;
}

/**
 * Returns the wait record to store for a postponed event, or `undefined` if the event needs no recheck. Reuses the
 * stored record while it is still valid, to save a write.
 */
function waitRecordFor(
  { limit, name: gate }: LimitedCall,
  { stored }: WaitEntry,
  { until, horizon }: { readonly until: number; readonly horizon: number },
): EventWaitRecord | undefined {
  const waitEnd = until === Infinity ? horizon : until;
  if (
    stored?.limit === limit && stored.gate === gate &&
    waitEnd < stored.until + LIMIT_ENTRY_TTL_MARGIN.booking / 2
  ) {
    return stored;
  }
  return until > horizon ? { limit, gate, until: waitEnd } : undefined;
}

/** Returns the name of the entry in which an event books its time slot, or `undefined` if the event has no id. */
export function bookingNameOf({ call, name }: LimitedCall): string | undefined {
  const { uniqueEventId } = call.context as ServerCall;
  return uniqueEventId === undefined ? undefined : `${name}/${eventNameInQueue(call, uniqueEventId)}`;
}

/**
 * Returns the name of an event's {@link WaitEntry}. Equal events without an id have the same limiter state, and share
 * the entry.
 */
export function waitEntryNameOf(call: Invocation): string | undefined {
  const { uniqueEventId, eventKey, eventHeaders } = call.context as ServerCall;
  try {
    return `waiting/${
      eventNameInQueue(call, uniqueEventId ?? [call.endpoint, eventKey, eventHeaders, call.input])
    }`;
  } catch {
    // The input cannot be hashed, because a custom codec has returned something other than data.
    return undefined;
  }
}

function eventNameInQueue(call: Invocation, event: unknown): string {
  const { subscription } = call.context as ServerCall;
  return hashedNameOf(call.service, subscription?.queue ?? subscription?.member, event);
}

/**
 * Returns a hash of the parts, for use as a name in the store. The parts are hashed because a limit's keys may be long
 * or secret.
 */
export function hashedNameOf(...parts: readonly unknown[]): string {
  return digest(...parts).slice(0, 32);
}
