/**
 * The rule for asks that their handler and the run's owner share: an ask lasts only while the run can still take it.
 *
 * @module
 */

import type { RunStore } from "./run_store.ts";
import { isWaitingToBegin, MAX_LISTED_OPEN_TASKS, type PendingAsk, type RunRecord } from "./run_record.ts";

/** How long the data of an ask outlasts its call, and how long its response is kept for a repeat, in ms. */
export const ASK_ENTRY_TTL = 60_000;

/** The store entry of an ask. It has the signal's data until the run has taken that, and then the response. */
export interface StoredAsk {
  /** The encoded data, as the signal's schema has returned it. */
  readonly value?: Uint8Array;
  /** The encoded view after the method has taken the signal. */
  readonly view?: Uint8Array;
}

/** Returns the key of a {@link StoredAsk}. */
export function askKeyOf({ keys }: RunStore, id: string, digest: string): string {
  return keys.under("ask", id) + digest;
}

/** Whether a run waits for a signal, or is on its way to a wait. A step in its back-off counts as on the way. */
export function mayTakeSignal(runRecord: RunRecord, signal: string, now: number): boolean {
  const { state, ended, canceled, owner, due = Infinity, open = [] } = runRecord;
  if (ended !== undefined || canceled || state === "undoing") return false;
  if (owner !== undefined || due <= now || isWaitingToBegin(runRecord)) return true;
  return state !== "blocked" && (open.length >= MAX_LISTED_OPEN_TASKS ||
    open.some(({ type, signals }) => type === "step" || signals?.includes(signal)));
}

/** Returns the asks whose callers still wait, and that a run with this record may take; `undefined` if there are none. */
export function liveAsksOf(runRecord: RunRecord, now: number): readonly PendingAsk[] | undefined {
  const asks = runRecord.asks?.filter(({ signal, until }) =>
    now < until && mayTakeSignal(runRecord, signal, now)
  );
  return asks?.length ? asks : undefined;
}
