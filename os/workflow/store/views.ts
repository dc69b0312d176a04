/**
 * The view of a run: the value that its method has last shown. It has a store entry of its own, because it may be as
 * large as an output, and most commits rewrite the run record. This is a stored format.
 *
 * @module
 */

import { digest } from "../../responses/digest.ts";
import type { RunRecord, StoredRunRecord } from "./run_record.ts";
import type { RunStore, WorkflowStoreCall } from "./run_store.ts";

/** Returns the encoded view of a run, or `undefined` if it has shown none. The view is at least as new as the record. */
export async function readView(
  runs: RunStore,
  { id, runRecord }: Omit<StoredRunRecord, "revision">,
  call?: WorkflowStoreCall,
): Promise<Uint8Array | undefined> {
  return runRecord.view && (await runs.get(runs.keys.of("view", id), call))?.value;
}

/** Returns the digest by which a run record identifies an encoded view. */
export function viewDigestOf(value: Uint8Array): string {
  return digest(value).slice(0, 16);
}

/** Identifies the journal that positions refer to. A restart or a rewrite begins another, because it may shorten the journal. */
export function journalEditionOf({ restarts = 0, rewrites = 0 }: RunRecord): number {
  return restarts + rewrites;
}

/** Returns the number of journal entries that a method must have got before it may replace the stored view. */
export function firstViewPositionOf(runRecord: RunRecord): number {
  return runRecord.view?.edition === journalEditionOf(runRecord) ? runRecord.view.position : 0;
}
