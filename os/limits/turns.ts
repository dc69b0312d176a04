/**
 * Finds an event's turn at a gate, and stores what the event needs when it comes again.
 *
 * @module
 */

import type { Invocation } from "../../runtime/model/interceptor.ts";
import type { ServerCall } from "../../runtime/server/server_call.ts";
import { digest } from "../responses/digest.ts";
import { admit, type GateLimits, UNRECOGNIZED } from "./admission.ts";
import { KEPT, type Wait } from "./gate_store.ts";
import type { LeaseAddress } from "./lease.ts";
import type { Rechecks } from "./rechecks.ts";

/** A shared limit at its place in a service. */
export interface PlacedLimit {
  /** As {@link Wait.limit}. */
  readonly limit: string;
  /** Its numbers. */
  readonly limits: GateLimits;
  /** Spaces its rechecks. */
  readonly rechecks: Rechecks;
}

/** A call or an event, and its gate. */
export interface Passage extends LeaseAddress, PlacedLimit {
  /** The call or the event. */
  readonly call: Invocation;
}

/** The entry for the {@link Wait} of one delivery. */
export interface WaitEntry {
  /** Its name in the store; `undefined` if the event cannot be recognized. */
  readonly name: string | undefined;
  /** What the store has there. */
  stored: Wait | undefined;
}

/** Options of {@link turnOfEvent}. */
export interface TurnOptions {
  /** The event's entry, which this keeps up to date. */
  readonly entry: WaitEntry;
  /** As `onlyAsks` of an arrival. @default {false} */
  readonly onlyAsks?: boolean;
}

/** Returns until when an event has to wait; `undefined` if it has passed, or may pass if it only asks. */
export async function turnOfEvent(
  passage: Passage,
  { entry, onlyAsks = false }: TurnOptions,
): Promise<number | undefined> {
  const { gates, name, id, limits, rechecks } = passage;
  const booking = limits.pace && bookingOf(passage);
  const horizon = rechecks.horizon(gates.system.clock);
  const booked = booking === undefined ? UNRECOGNIZED : await gates.booked(booking);
  const { until, wait } = await gates.change(name, (gate, now, bookings) => {
    const until = admit(gate, { id, waits: true, booked, horizon, onlyAsks }, { ...limits, now })?.until;
    // An event that waits only for a lease, or is on its way through the interceptors, stays due.
    const isDue = until === Infinity || (onlyAsks && until === undefined);
    const turn = isDue ? Math.min(booked ?? now, now) : until;
    if (booking !== undefined && turn !== booked) bookings.set(booking, turn);
    const passed = onlyAsks ? entry.stored : undefined;
    const wait = until === undefined ? passed : waitFor(passage, entry, { until, horizon });
    if (entry.name !== undefined && wait !== entry.stored) bookings.set(entry.name, wait);
    return { until, wait };
  });
  entry.stored = wait;
  return until;
}

/** Returns what to store for an event that has to wait. That is the stored wait while it is right, to save a write. */
function waitFor(
  { limit, name: gate }: Passage,
  { stored }: WaitEntry,
  { until, horizon }: { readonly until: number; readonly horizon: number },
): Wait | undefined {
  const end = until === Infinity ? horizon : until;
  if (stored?.limit === limit && stored.gate === gate && end < stored.until + KEPT.booking / 2) return stored;
  return until > horizon ? { limit, gate, until: end } : undefined;
}

/** Returns the name under which an event books a turn; `undefined` if the event has no id. */
export function bookingOf({ call, name }: Passage): string | undefined {
  const { uniqueEventId } = call.context as ServerCall;
  return uniqueEventId === undefined ? undefined : `${name}/${nameInQueue(call, uniqueEventId)}`;
}

/** Returns the name of an event's {@link WaitEntry}. Equal events without an id have the same gate, and share the entry. */
export function waitNameOf(call: Invocation): string | undefined {
  const { uniqueEventId, eventKey, eventHeaders } = call.context as ServerCall;
  try {
    return `waiting/${
      nameInQueue(call, uniqueEventId ?? [call.endpoint, eventKey, eventHeaders, call.input])
    }`;
  } catch {
    // A codec of the program has returned something other than data.
    return undefined;
  }
}

function nameInQueue(call: Invocation, event: unknown): string {
  const { subscription } = call.context as ServerCall;
  return nameOf(call.service, subscription?.queue ?? subscription?.member, event);
}

/** Keys may be long or secret, so the store gets only their hash. */
export function nameOf(...parts: readonly unknown[]): string {
  return digest(...parts).slice(0, 32);
}
