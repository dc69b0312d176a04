/**
 * Decides which sleeps and waits begin, and which one ends next.
 *
 * @module
 */

import type { JournalTaskEntry } from "../replay/journal_entries.ts";
import type { SleepOrWait } from "../replay/tasks.ts";
import { liveAsksOf } from "../store/asks.ts";
import type { RunRecord, UnreadSignal } from "../store/run_record.ts";

/** A sleep or wait that is over. */
export interface EndedSleepOrWait {
  /** The task that ends. */
  readonly pause: SleepOrWait;
  /** When the sleep or wait was over. That may be long ago, if no node was running. */
  readonly endedAt: number;
  /** The signal that the wait receives. @default {the deadline has passed} */
  readonly receivedSignal?: UnreadSignal;
}

/** Returns the unread signals and the asks of a run, oldest first. The unread signals keep their order. */
export function offeredSignalsOf(runRecord: RunRecord, now: number): readonly UnreadSignal[] {
  return (liveAsksOf(runRecord, now) ?? []).reduce((signals, ask) => {
    return signals.toSpliced(signals.findLastIndex(({ time }) => time <= ask.time) + 1, 0, ask);
  }, runRecord.inbox);
}

/**
 * Returns the sleeps and waits that are over, in the order in which they ended. After an outage, a signal that arrived
 * in time still wins against its timeout, and a late signal does not.
 */
export function endedSleepsAndWaits(
  pauses: readonly SleepOrWait[],
  inbox: readonly UnreadSignal[],
  now: number,
): EndedSleepOrWait[] {
  const unreadSignals = [...inbox];
  const endedPauses: EndedSleepOrWait[] = [];
  for (const pause of pauses) {
    const index = unreadSignals.findIndex(({ signal, time }) =>
      pause.signals.includes(signal) && time <= (pause.until ?? pause.date ?? Infinity)
    );
    const deadline = pause.until ?? pause.deadlineFrom(now);
    if (index >= 0) {
      const [receivedSignal] = unreadSignals.splice(index, 1);
      endedPauses.push({ pause, endedAt: receivedSignal!.time, receivedSignal });
    } else if (deadline <= now) endedPauses.push({ pause, endedAt: deadline });
  }
  // Signals that were sent in the same millisecond keep their order in the inbox.
  const rankOf = ({ receivedSignal }: EndedSleepOrWait): number =>
    receivedSignal === undefined ? inbox.length : inbox.indexOf(receivedSignal);
  return endedPauses.sort((a, b) => a.endedAt - b.endedAt || rankOf(a) - rankOf(b));
}

/** Returns the journal entry that begins a sleep or wait. */
export function openEntryOf({ type, name, date, deadlineFrom }: SleepOrWait, now: number): JournalTaskEntry {
  const deadline = date ?? deadlineFrom(now);
  return { kind: "open", type, name, time: now, ...deadline < Infinity && { until: deadline } };
}
