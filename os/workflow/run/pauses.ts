/**
 * Decides which sleeps and waits begin, and which one ends next.
 *
 * @module
 */

import type { TaskFact } from "../replay/facts.ts";
import type { Pause } from "../replay/tasks.ts";
import type { UnreadSignal } from "../store/head.ts";

/** A sleep or wait that is over. */
export interface EndedPause {
  /** The task that ends. */
  readonly pause: Pause;
  /** When it was over. That may be long ago, if no node was running. */
  readonly at: number;
  /** The signal that it takes. @default {its time is over} */
  readonly taken?: UnreadSignal;
}

/**
 * Returns the pauses that are over, in the order in which they ended. After an outage, a signal that came in time still
 * wins against its timeout, and a late signal does not.
 */
export function endedPauses(
  pauses: readonly Pause[],
  inbox: readonly UnreadSignal[],
  now: number,
): EndedPause[] {
  const unread = [...inbox];
  const ended: EndedPause[] = [];
  for (const pause of pauses) {
    const index = unread.findIndex(({ signal, time }) =>
      pause.signals.includes(signal) && time <= (pause.until ?? pause.date ?? Infinity)
    );
    const deadline = pause.until ?? pause.deadlineFrom(now);
    if (index >= 0) {
      const [taken] = unread.splice(index, 1);
      ended.push({ pause, at: taken!.time, taken });
    } else if (deadline <= now) ended.push({ pause, at: deadline });
  }
  // Signals of the same ms keep the order of the inbox.
  const rankOf = ({ taken }: EndedPause): number => taken === undefined ? inbox.length : inbox.indexOf(taken);
  return ended.sort((a, b) => a.at - b.at || rankOf(a) - rankOf(b));
}

/** Returns the fact with which a pause begins. */
export function beginningOf({ type, name, date, deadlineFrom }: Pause, now: number): TaskFact {
  const until = date ?? deadlineFrom(now);
  return { kind: "open", type, name, time: now, ...until < Infinity && { until } };
}
