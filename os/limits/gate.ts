/**
 * The arithmetic of limits across nodes. Each key has a gate, which is one entry in a store. Whoever passes a gate writes
 * its new value on the condition of its revision, so the nodes need no other agreement.
 *
 * @module
 */

/** How often the gate of one key may be passed. */
export interface GateRate {
  /** Turns a second. It may be a fraction. */
  readonly rate: number;
  /** Turns that may be taken at once after a pause. */
  readonly burst: number;
}

/** A turn at a gate. Its times are in ms since the epoch. */
export interface Turn {
  /** When the gate may be passed: now, or later. */
  readonly at: number;
  /** What to store: the time when the gate allows a whole burst again. After that time, the value may be deleted. */
  readonly restedAt: number;
}

/**
 * Returns the next free turn of a gate.
 * Source: {@link https://en.wikipedia.org/wiki/Generic_cell_rate_algorithm | the generic cell rate algorithm}.
 *
 * @param restedAt The stored {@link Turn.restedAt} of the last turn; 0 if there is none.
 */
export function nextTurn(restedAt: number, { rate, burst }: GateRate, now: number): Turn {
  const interval = 1_000 / rate;
  const from = Math.max(restedAt, now);
  // Times since the epoch lose fractions, which must not delay the last turn of a burst.
  const at = Math.max(now, Math.round(from - (burst - 1) * interval));
  return { at, restedAt: from + interval };
}

/** The turns that were taken at a gate, as they are stored. */
export interface TurnCount {
  /** As in {@link nextTurn}. */
  restedAt: number;
  /**
   * The count of a higher rate, while `restedAt` is further ahead than that rate could have brought it. Nodes with the lower
   * rate may still run, and would get a new burst each time if `restedAt` itself were moved back.
   *
   * @default {the rate was not raised}
   */
  raised?: { readonly restedAt: number; readonly beside: number } | undefined;
}

/** A rate, and the time in ms since the epoch. */
export interface RateNow {
  /** The rate of this node. */
  readonly pace: GateRate;
  /** The present. */
  readonly now: number;
}

/** How far the clock of another node may be ahead without being taken for a lower rate, in ms. */
const SKEW = 1_000;

/** Returns the `restedAt` that holds for a rate. What a lower rate has left counts as one used burst at most. */
export function restedAtFor(count: TurnCount, { pace, now }: RateNow): number {
  if (!isFromLowerRate(count, { pace, now })) return count.restedAt;
  // Each turn of a node with the lower rate changes `restedAt`, and so uses up the burst again.
  if (count.raised?.beside !== count.restedAt || isFromLowerRate(count.raised, { pace, now })) {
    count.raised = { restedAt: now + burstTime(pace), beside: count.restedAt };
  }
  return count.raised.restedAt;
}

/** Counts a turn. `restedAt` is what {@link nextTurn} has returned for {@link restedAtFor}. */
export function takeTurn(count: TurnCount, restedAt: number, { pace, now }: RateNow): void {
  if (isFromLowerRate(count, { pace, now })) {
    count.restedAt += 1_000 / pace.rate;
    count.raised = { restedAt, beside: count.restedAt };
  } else {
    count.restedAt = restedAt;
  }
}

/** Takes back a turn that was counted. */
export function returnTurn(count: TurnCount, { rate }: GateRate): void {
  const raised = count.raised?.beside === count.restedAt ? count.raised : undefined;
  count.restedAt -= 1_000 / rate;
  count.raised = raised && { restedAt: raised.restedAt - 1_000 / rate, beside: count.restedAt };
}

function isFromLowerRate({ restedAt }: TurnCount, { pace, now }: RateNow): boolean {
  return restedAt > now + burstTime(pace) + SKEW;
}

/** Returns how long a gate needs to rest after a whole burst, in ms. */
function burstTime({ rate, burst }: GateRate): number {
  return burst * 1_000 / rate;
}
