/**
 * Reads the data of a signal that a wait receives, and marks the signal as taken.
 *
 * @module
 */

import type { KvStep } from "../../store/kv.ts";
import type { EngineDependencies } from "../internal/dependencies.ts";
import { decode } from "../replay/journal_entries.ts";
import { askKeyOf, type StoredAsk } from "../store/asks.ts";
import { dropSignalDataStep, spentSignalStep } from "../store/restarts.ts";
import { isAsk, type RunRecord, type StoredSignal, type UnreadSignal } from "../store/run_record.ts";
import type { WorkflowStoreCall } from "../store/run_store.ts";

/** The run that receives a signal. */
export interface ReceivingRun {
  /** The id under which the run is stored. */
  readonly id: string;
  /** The run record. */
  readonly runRecord: RunRecord;
  /** The index of the journal batch that will record the signal. */
  readonly batchCount: number;
}

/** Returns the data of a signal, and the steps for the commit that takes it; `undefined` if the store lacks the data. */
export async function readReceivedSignal(
  { runs, workflow: { settings: { retention } } }: EngineDependencies,
  { id, runRecord, batchCount, signal }: ReceivingRun & { readonly signal: UnreadSignal },
  call: WorkflowStoreCall,
): Promise<{ readonly value: Uint8Array; readonly steps: readonly KvStep[] } | undefined> {
  const key = runs.keys.under("in", id) + signal.digest;
  const entry = await runs.get(isAsk(signal) ? askKeyOf(runs, id, signal.digest) : key, call);
  const value = entry && decode<StoredSignal | StoredAsk>(entry.value).value;
  if (value === undefined) return undefined;
  const spent = { spentBy: batchCount, retention };
  // An ask gets its entry among the signals only now, so that entry proves that the ask was taken.
  if (isAsk(signal)) return { value, steps: [spentSignalStep({ key, digest: signal.data }, spent)] };
  return { value, steps: runRecord.restarts === undefined ? [] : [dropSignalDataStep(entry!, spent)] };
}
