/**
 * The option `rate` of a workflow's limit. No I/O.
 *
 * Only the runs at the front of a queue get their turns, and at most one run of a key has a turn that is more than a moment
 * away. That turn can be taken back, if its run is canceled or the rate is raised.
 *
 * @module
 */

import { nextTurn, type RateNow, restedAtFor, takeTurn, type TurnCount } from "../../limits/gate.ts";

/** What a stored gate says about its rate. Times are in ms since the epoch. */
export interface Pacing extends TurnCount {
  /** The last turn that was given out, with the count before that turn. @default {it was not in the future} */
  booked?: { readonly id: string; readonly at: number; readonly before: TurnCount } | undefined;
  /** `restedAt` as it was last written together with these fields. Preview 4 changes only `restedAt`. */
  counted?: number;
  /** Until when runs may have turns from preview 4, which nobody can find and take back. @default {0} */
  fixedUntil?: number;
}

/** How far ahead several runs may have their turns, in ms. So a high rate does not need a commit for each run. */
const AHEAD = 500;

/** Takes note of the turns that an earlier release has given out. Call it after each read. */
export function noteForeignTurns(gate: Pacing): void {
  if (gate.restedAt === gate.counted) return;
  Object.assign(gate, { counted: gate.restedAt, fixedUntil: gate.restedAt, booked: undefined });
}

/** Whether further runs must wait in the queue, because a run waits for a distant turn. */
export function isBookedOut({ booked }: Pacing, now: number): boolean {
  return booked !== undefined && booked.at > now + AHEAD;
}

/** Gives a run the next turn, and returns its time. */
export function bookTurn(gate: Pacing, id: string, { pace, now }: RateNow): number {
  gate.booked = undefined;
  if (pace.rate === Infinity) return now;
  const isFixed = (gate.fixedUntil ?? 0) > now;
  const { at, restedAt } = nextTurn(isFixed ? gate.restedAt : restedAtFor(gate, { pace, now }), pace, now);
  if (at > now) gate.booked = { id, at, before: { restedAt: gate.restedAt, raised: gate.raised } };
  if (isFixed) gate.restedAt = restedAt;
  else takeTurn(gate, restedAt, { pace, now });
  gate.counted = gate.restedAt;
  return at;
}

/** Takes back the turn in {@link Pacing.booked}. */
export function cancelTurn(gate: Pacing): void {
  const { restedAt, raised } = gate.booked!.before;
  Object.assign(gate, { restedAt, raised, counted: restedAt, booked: undefined });
}

/** Whether a run waits for a distant turn, and would get an earlier turn at this rate. */
export function canBeginSooner(gate: Pacing, { pace, now }: RateNow): boolean {
  if (!isBookedOut(gate, now)) return false;
  const trial = { ...gate };
  cancelTurn(trial);
  return bookTurn(trial, gate.booked!.id, { pace, now }) < gate.booked!.at;
}
