/**
 * Remembers the calls of parents in other services that may no longer start a child. Such a parent repeats a start whose
 * response was lost, and a node that has lost the parent may still send one. This is a stored format.
 *
 * @module
 */

import type { KvStep } from "../../store/kv.ts";
import type { ClosedCall } from "../remote/messages.ts";
import { decode, encode } from "../replay/journal_entries.ts";
import type { RemoteParentRef } from "./run_record.ts";
import type { RunStore, WorkflowStoreCall } from "./run_store.ts";

/** How long a delayed request or a frozen node may take to start a child, in ms. */
const MAX_START_DELAY = 86_400_000;

/** Returns why a call may start no child, or `undefined` if it may. */
export async function readClosedCall(
  runs: RunStore,
  parent: RemoteParentRef,
  call: WorkflowStoreCall,
): Promise<ClosedCall | undefined> {
  return decode((await runs.get(keyOf(runs, parent), call))?.value);
}

/** Returns the step that lets a commit succeed only if a call is not closed. */
export function stillOpenStep(runs: RunStore, parent: RemoteParentRef): KvStep {
  return { key: keyOf(runs, parent), revision: 0 };
}

/**
 * Returns the step that closes a call.
 *
 * @param closing Unless the parent has moved on, it may repeat its start after any time, so the entry does not expire.
 */
export function closingStep(
  runs: RunStore,
  parent: RemoteParentRef,
  { reason, hasParentMovedOn }: { readonly reason: ClosedCall; readonly hasParentMovedOn: boolean },
): KvStep {
  return { key: keyOf(runs, parent), value: encode(reason), ...hasParentMovedOn && { ttl: MAX_START_DELAY } };
}

function keyOf(runs: RunStore, { call, attempt }: RemoteParentRef): string {
  return runs.keys.of("closed", `${call}.${attempt}`);
}
