/**
 * Implements the option `rate` of a workflow's limit. This module does no I/O.
 *
 * Only the runs at the front of a queue get time slots, and at most one run of a key has a slot that is more than a
 * moment away. That slot can be revoked if its run is canceled or the rate is raised.
 *
 * @module
 */

import {
  burstRefilledAt,
  nextTimeSlot,
  type RateAndTime,
  takeTimeSlot,
  type TimeSlotUsage,
} from "../../limits/time_slots.ts";

/** The fields of a stored limiter state that concern its rate limit. Times are in ms since the epoch. */
export interface RunRateState extends TimeSlotUsage {
  /**
   * The last time slot that was assigned, with the usage before that assignment, so that it can be revoked.
   * @default {the last slot was not in the future}
   */
  booked?: { readonly id: string; readonly at: number; readonly before: TimeSlotUsage } | undefined;
}

/**
 * How far into the future several runs may hold time slots at once, in ms. This lets a high rate admit several runs per
 * commit.
 */
const BOOKING_WINDOW = 500;

/** Whether further runs must stay in the queue, because a run already holds a distant time slot. */
export function isBookedOut({ booked }: RunRateState, now: number): boolean {
  return booked !== undefined && booked.at > now + BOOKING_WINDOW;
}

/** Assigns the next time slot to a run, and returns its time. */
export function bookTimeSlot(limiter: RunRateState, id: string, { pace, now }: RateAndTime): number {
  limiter.booked = undefined;
  if (pace.rate === Infinity) return now;
  const { at, restedAt } = nextTimeSlot(burstRefilledAt(limiter, { pace, now }), pace, now);
  if (at > now) limiter.booked = { id, at, before: { restedAt: limiter.restedAt, raised: limiter.raised } };
  takeTimeSlot(limiter, restedAt, { pace, now });
  return at;
}

/** Revokes the time slot in {@link RunRateState.booked}. */
export function cancelBookedTimeSlot(limiter: RunRateState): void {
  const { restedAt, raised } = limiter.booked!.before;
  Object.assign(limiter, { restedAt, raised, booked: undefined });
}

/** Whether a run waits for a distant time slot, and would get an earlier slot at the current rate. */
export function canBeginSooner(limiter: RunRateState, { pace, now }: RateAndTime): boolean {
  if (!isBookedOut(limiter, now)) return false;
  const limiterCopy = { ...limiter };
  cancelBookedTimeSlot(limiterCopy);
  return bookTimeSlot(limiterCopy, limiter.booked!.id, { pace, now }) < limiter.booked!.at;
}
