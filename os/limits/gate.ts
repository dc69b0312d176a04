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
