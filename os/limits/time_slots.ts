/**
 * The arithmetic of rate limits that several nodes share. Each key has a limiter state, which is one entry in a store.
 * A node that admits a call writes the new state only if the entry's revision is unchanged, so the nodes need no other
 * coordination.
 *
 * @module
 */

/** The rate limit of one key. */
export interface RateAndBurst {
  /** Time slots per second. Each slot admits one call or event. The rate may be a fraction. */
  readonly rate: number;
  /** How many time slots may be taken at once after an idle period. */
  readonly burst: number;
}

/** A time slot in which a rate limit admits one call or event. Its times are in ms since the epoch. */
export interface TimeSlot {
  /** When the call or event may be admitted: now, or later. */
  readonly at: number;
  /**
   * The time when the limiter allows a full burst again, if this slot is taken. The caller stores this value, and may
   * delete it after that time.
   */
  readonly restedAt: number;
}

/**
 * Returns the next free time slot of a rate limit. Source:
 * {@link https://en.wikipedia.org/wiki/Generic_cell_rate_algorithm | the generic cell rate algorithm}.
 *
 * @param restedAt The stored {@link TimeSlot.restedAt} of the last slot that was taken, or 0 if there is none.
 */
export function nextTimeSlot(restedAt: number, { rate, burst }: RateAndBurst, now: number): TimeSlot {
  const interval = 1_000 / rate;
  const countFrom = Math.max(restedAt, now);
  // Round the time, because large timestamps are imprecise in their fractions, and that error must not delay the last
  // slot of a burst.
  const slotAt = Math.max(now, Math.round(countFrom - (burst - 1) * interval));
  return { at: slotAt, restedAt: countFrom + interval };
}

/** The stored record of how many time slots of a rate limit have been used. */
export interface TimeSlotUsage {
  /** When the limiter allows a full burst again, in ms since the epoch. See {@link nextTimeSlot}. */
  restedAt: number;
  /**
   * A separate counter for nodes whose rate limit was raised. It is used while `restedAt` is further ahead than the
   * higher rate could have moved it, and is valid only while `beside` equals `restedAt`. `restedAt` itself is not moved
   * back, because nodes with the lower rate may still run, and would get a new burst each time.
   *
   * @default {the rate was not raised}
   */
  raised?: { readonly restedAt: number; readonly beside: number } | undefined;
}

/** A rate limit, and the current time. */
export interface RateAndTime {
  /** The rate limit that this node is configured with. */
  readonly pace: RateAndBurst;
  /** The current time, in ms since the epoch. */
  readonly now: number;
}

/**
 * How far another node's clock may be ahead, in ms, before its writes are mistaken for those of a node with a lower
 * rate limit.
 */
const MAX_CLOCK_SKEW = 1_000;

/**
 * Returns the `restedAt` that applies to this node's rate limit. Usage that was recorded under a lower rate counts as
 * one full burst at most.
 */
export function burstRefilledAt(usage: TimeSlotUsage, { pace, now }: RateAndTime): number {
  if (!isFromLowerRate(usage, { pace, now })) return usage.restedAt;
  // Restart the raised counter with its burst used up if `restedAt` has changed, which happens whenever a node with the
  // lower rate takes a slot.
  if (usage.raised?.beside !== usage.restedAt || isFromLowerRate(usage.raised, { pace, now })) {
    usage.raised = { restedAt: now + burstRefillTime(pace), beside: usage.restedAt };
  }
  return usage.raised.restedAt;
}

/**
 * Records that a time slot is used. Pass the `restedAt` that {@link nextTimeSlot} has returned for the result of
 * {@link burstRefilledAt}.
 */
export function takeTimeSlot(usage: TimeSlotUsage, restedAt: number, { pace, now }: RateAndTime): void {
  if (isFromLowerRate(usage, { pace, now })) {
    usage.restedAt += 1_000 / pace.rate;
    usage.raised = { restedAt, beside: usage.restedAt };
  } else {
    usage.restedAt = restedAt;
  }
}

/** Undoes {@link takeTimeSlot}, so that the time slot is free again. */
export function returnTimeSlot(usage: TimeSlotUsage, { rate }: RateAndBurst): void {
  const raisedUsage = usage.raised?.beside === usage.restedAt ? usage.raised : undefined;
  usage.restedAt -= 1_000 / rate;
  usage.raised = raisedUsage && { restedAt: raisedUsage.restedAt - 1_000 / rate, beside: usage.restedAt };
}

function isFromLowerRate({ restedAt }: TimeSlotUsage, { pace, now }: RateAndTime): boolean {
  return restedAt > now + burstRefillTime(pace) + MAX_CLOCK_SKEW;
}

/** Returns how long a limiter needs to refill after a full burst, in ms. */
function burstRefillTime({ rate, burst }: RateAndBurst): number {
  return burst * 1_000 / rate;
}
