/**
 * Decides whether a shared limit admits a call or an event, and if not, when it should try again. This module does no
 * I/O.
 *
 * An event that must wait books its own time slot, so that a backlog does not return all at once. A booking does not
 * guarantee admission, because thousands of slots may be overdue after a restart. The limiter therefore also counts the
 * calls and events that it really admits.
 *
 * Unused bookings do not block other events for long. If slots or leases stay unused, because events were deleted or
 * the limit was raised, the limiter discards the times that it has assigned. Waiting events then get earlier times at
 * their rechecks (early redeliveries that test the limit again).
 *
 * @module
 */

import {
  burstRefilledAt,
  nextTimeSlot,
  type RateAndBurst,
  type RateAndTime,
  returnTimeSlot,
  takeTimeSlot,
  type TimeSlotUsage,
} from "../time_slots.ts";

/** The rate limit and the concurrency limit that apply to each key. */
export interface LimitsPerKey {
  /** The rate limit, or `undefined` if the rate is not limited. */
  readonly pace: RateAndBurst | undefined;
  /** How many handlers may run at a time, or `undefined` if their number is not limited. */
  readonly concurrency: number | undefined;
}

/**
 * The stored limiter state of one key. The inherited fields count the time slots of admitted calls and events. Points
 * in time are in ms since the epoch.
 */
export interface LimiterState extends TimeSlotUsage {
  /**
   * Like `restedAt` in `nextTimeSlot`, but it counts the time slots that waiting events have booked as well as the slots
   * that were used.
   */
  bookedUntil: number;
  /** The rate limit that applied when the time slots were booked, per second. @default {unknown} */
  rate?: number;
  /** How much time has gone unused between the booked time slots, in ms. @default {0} */
  unused?: number | undefined;
  /** The expiry time of each running handler's lease, by the lease's random id. */
  leases: Record<string, number>;
  /** The latest redelivery time that was given to an event which found no free lease. */
  lastReturn: number;
  /** How long a handler usually runs, in ms. @default {none has ended yet} */
  duration?: number;
  /** When the last free lease was taken. @default {unknown} */
  filledAt?: number;
  /** The time since which at least one lease has been free. @default {none is free, or it is unknown} */
  freeSince?: number | undefined;
}

/** A request to a limiter to admit one call or event. */
export interface LimitRequest {
  /** The id that the lease gets if the request is admitted. */
  readonly id: string;
  /**
   * Whether a refused request comes back at the time that the limiter assigns. This is true for events, and false for
   * calls.
   */
  readonly waits: boolean;
  /**
   * The time slot that the event has already booked, or {@link BOOKING_WITHOUT_EVENT_ID} if the event has no id.
   * @default {it has booked none}
   */
  readonly booked?: number | undefined;
  /**
   * The latest time for which an event waits without a recheck. An event with a later time slot is redelivered early,
   * to check the limit again. @default {Infinity}
   */
  readonly horizon?: number;
  /**
   * Whether this is a dry run. A dry run that would be admitted takes no time slot and no lease, but it books a slot
   * for the current time. @default {false}
   */
  readonly isDryRun?: boolean;
}

/** The reason why a limiter refuses a call or an event, and the time to retry. */
export interface LimitRefusal {
  /** The limit that is reached. */
  readonly by: "rate" | "concurrency";
  /**
   * When to try again, in ms since the epoch. `Infinity` means that the limiter has reserved no time, so the event must
   * be redelivered for a recheck.
   */
  readonly until: number;
}

/**
 * The value of {@link LimitRequest.booked} for an event without an id, whose booking cannot be looked up. The value makes
 * the event count as due: if it counted as new at each delivery, it would never reach its time slot.
 */
export const BOOKING_WITHOUT_EVENT_ID = 0;
/** How long a handler counts as running unless its node renews the lease, in ms. */
export const HANDLER_LEASE_DURATION = 30_000;
/**
 * How late a broker may deliver an event that still counts as on time. The larger of two values applies: `least` in ms,
 * or `share` of the interval between time slots.
 */
const LATE_DELIVERY_TOLERANCE = { least: 250, share: 0.1 } as const;
/** How much time may go unused before a limiter discards its booked time slots, in ms. */
const MAX_UNUSED_TIME = 2_000;
/**
 * Bounds of the interval between the redeliveries of two events that wait for a lease, in ms. `mostIfUnknown` applies
 * until a handler's duration has been measured.
 */
const REDELIVERY_INTERVAL = { least: 1, most: 1_000, mostIfUnknown: 100 } as const;
/** The shortest wait for a lease, in ms. */
const MIN_LEASE_WAIT = 10;
/**
 * The handler duration that is assumed until the first handler has ended, in ms. `soon` spaces the redeliveries within
 * the next second, and `later` spaces all others. `later` is shorter, because widely spaced redeliveries would leave
 * leases unused for a long time.
 */
const ASSUMED_HANDLER_DURATION = { soon: 1_000, later: 100 } as const;
/**
 * How many waiting events are redelivered for each lease that is expected to end. With fewer redeliveries, free leases
 * would stay unused for longer.
 */
const REDELIVERIES_PER_LEASE = 3;
/**
 * Parameters of the moving average {@link LimiterState.duration}. `weight` is the weight of one handler's run time, and `most`
 * caps that run time at a multiple of the average.
 */
const DURATION_SAMPLE = { weight: 0.25, most: 4 } as const;

/** Returns the initial limiter state, for a key that has no entry in the store. */
export function newLimiterState(): LimiterState {
  return { restedAt: 0, bookedUntil: 0, leases: {}, lastReturn: 0 };
}

/** Returns the time after which a limiter state delays no call or event, and may be deleted. */
export function limiterIdleTimeOf({ restedAt, bookedUntil, leases, lastReturn }: LimiterState): number {
  return Math.max(restedAt, bookedUntil, lastReturn, ...Object.values(leases));
}

/**
 * Tries to admit a call or an event, and updates the limiter state in place. Returns the refusal, or `undefined` if the
 * request is admitted (or would be, in a dry run).
 */
export function tryAdmit(
  limiter: LimiterState,
  request: LimitRequest,
  { pace, concurrency, now }: LimitsPerKey & { readonly now: number },
): LimitRefusal | undefined {
  const slot = pace && findTimeSlot(limiter, request, { pace, now });
  if (slot !== undefined && "until" in slot) return slot;
  const refusal = concurrency === undefined ? undefined : takeLease(limiter, request, { concurrency, now });
  if (refusal !== undefined) return refusal;
  if (!request.isDryRun) slot?.take();
  slot?.book?.();
  return undefined;
}

/** Frees the time slot of an event that was admitted, but whose handler has not run. */
export function freeUnusedTimeSlot(limiter: LimiterState, pace: RateAndBurst): void {
  returnTimeSlot(limiter, pace);
  limiter.bookedUntil -= 1_000 / pace.rate;
}

/** Releases the lease of a handler that has run for `ms`, and updates the average duration of handlers. */
export function releaseLease(
  limiter: LimiterState,
  id: string,
  { ms, now }: { readonly ms: number; readonly now: number },
): void {
  limiter.freeSince ??= now;
  delete limiter.leases[id];
  const averageDuration = limiter.duration ?? ms;
  // Cap the sample, so that one hanging handler cannot spread a whole backlog over hours.
  const durationSample = Math.min(ms, DURATION_SAMPLE.most * Math.max(averageDuration, MIN_LEASE_WAIT));
  limiter.duration = averageDuration + DURATION_SAMPLE.weight * (durationSample - averageDuration);
}

/**
 * Checks the rate limit. If a time slot is free now, returns functions that record its use. Otherwise returns a
 * refusal, and books the next free slot if the request is an event.
 */
function findTimeSlot(
  limiter: LimiterState,
  { waits, booked, horizon = Infinity }: LimitRequest,
  { pace, now }: RateAndTime,
): { take(): void; book?(): void } | LimitRefusal {
  const restedAt = burstRefilledAt(limiter, { pace, now });
  const isDue = booked !== undefined && booked <= now;
  if (isDue) {
    // Treat a slightly late event as on time. Otherwise each such event would make the next event miss its time slot.
    const tolerance = Math.floor(
      Math.max(LATE_DELIVERY_TOLERANCE.least, LATE_DELIVERY_TOLERANCE.share * 1_000 / pace.rate),
    );
    const countedFrom = now - booked <= tolerance ? now - tolerance : now;
    const slot = nextTimeSlot(restedAt, pace, countedFrom);
    if (slot.at <= now) {
      return {
        take(): void {
          takeTimeSlot(limiter, slot.restedAt, { pace, now });
          if (countedFrom > restedAt) limiter.unused = (limiter.unused ?? 0) + countedFrom - restedAt;
        },
      };
    }
  }
  // Keep the bookings if this event has missed its own time slot. That shows that the unused slots were not abandoned:
  // the other events are late, too.
  if (!isDue || booked === BOOKING_WITHOUT_EVENT_ID) forgetIdleBookings(limiter, restedAt, { pace, now });
  const { at, restedAt: bookedUntil } = nextTimeSlot(Math.max(restedAt, limiter.bookedUntil), pace, now);
  if (at <= now) {
    return {
      take: () => takeTimeSlot(limiter, nextTimeSlot(restedAt, pace, now).restedAt, { pace, now }),
      book: () => void Object.assign(limiter, { bookedUntil, rate: pace.rate, unused: undefined }),
    };
  }
  if (booked !== undefined && !isDue && booked <= at) return { by: "rate", until: booked };
  // Book no time slot for an event without an id that will be redelivered early for a recheck, because it would then
  // book a second slot.
  if (booked === BOOKING_WITHOUT_EVENT_ID && at > horizon) return { by: "rate", until: Infinity };
  if (waits) limiter.bookedUntil = bookedUntil;
  return { by: "rate", until: at };
}

/** Frees all booked time slots if they were booked for a lower rate, or if their events do not arrive. */
function forgetIdleBookings(limiter: LimiterState, restedAt: number, { pace, now }: RateAndTime): void {
  if (limiter.bookedUntil <= restedAt) return;
  const idleTime = Math.max(0, now - nextTimeSlot(restedAt, pace, 0).at);
  if ((limiter.unused ?? 0) + idleTime <= MAX_UNUSED_TIME && pace.rate <= (limiter.rate ?? Infinity)) return;
  Object.assign(limiter, { bookedUntil: restedAt, rate: pace.rate, unused: undefined });
}

/**
 * Gives the request a lease if one is free. Otherwise returns a refusal with the time to retry, and reserves that time
 * if the request is an event.
 */
function takeLease(
  limiter: LimiterState,
  { id, waits, horizon = Infinity, isDryRun: onlyAsks }: LimitRequest,
  { concurrency, now }: { readonly concurrency: number; readonly now: number },
): LimitRefusal | undefined {
  limiter.leases = Object.fromEntries(Object.entries(limiter.leases).filter(([, end]) => end > now));
  const freeLeases = concurrency - Object.keys(limiter.leases).length;
  const redeliveryInterval = redeliveryIntervalOf(limiter, concurrency, now);
  if (freeLeases <= 0) {
    limiter.freeSince = undefined;
    const retryAt = Math.max(waits ? limiter.lastReturn : 0, now) + redeliveryInterval;
    if (retryAt > horizon) return { by: "concurrency", until: Infinity };
    if (waits) limiter.lastReturn = retryAt;
    return { by: "concurrency", until: Math.max(Math.ceil(retryAt), now + MIN_LEASE_WAIT) };
  }
  if (onlyAsks) return undefined;
  limiter.leases[id] = now + HANDLER_LEASE_DURATION;
  limiter.freeSince ??= now;
  // Reset the redelivery schedule if a lease has been free for too long. The events that should have arrived meanwhile
  // are gone, or were spaced for slower handlers.
  if (now - limiter.freeSince > LATE_DELIVERY_TOLERANCE.least + 2 * redeliveryInterval) {
    limiter.lastReturn = Math.min(limiter.lastReturn, now);
  }
  if (freeLeases === 1) Object.assign(limiter, { filledAt: now, freeSince: undefined });
  return undefined;
}

/**
 * Returns the interval between the redeliveries of events that wait for a lease, in ms. The end of a lease cannot be
 * predicted, so the events of a key are redelivered one after another, however many are waiting.
 */
function redeliveryIntervalOf(
  { duration, filledAt, freeSince, lastReturn }: LimiterState,
  concurrency: number,
  now: number,
): number {
  // While no lease is free, every handler has been running at least since the last lease was taken.
  const minRunTime = freeSince === undefined ? now - (filledAt ?? now) : 0;
  const assumedDuration = lastReturn < now + 1_000
    ? ASSUMED_HANDLER_DURATION.soon
    : ASSUMED_HANDLER_DURATION.later;
  const expectedDuration = Math.max(duration ?? assumedDuration, minRunTime / DURATION_SAMPLE.most);
  const maxInterval = duration === undefined ? REDELIVERY_INTERVAL.mostIfUnknown : REDELIVERY_INTERVAL.most;
  return Math.min(
    maxInterval,
    Math.max(REDELIVERY_INTERVAL.least, expectedDuration / concurrency / REDELIVERIES_PER_LEASE),
  );
}
