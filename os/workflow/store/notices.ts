/**
 * Notifies a parent of the end of its child. The child's last commit adds a notification to the parent's run record,
 * and the parent then reads the result from the child's journal.
 *
 * @module
 */

import type { KvStep } from "../../store/kv.ts";
import {
  type ChildNotification,
  type ParentRunRef,
  type RunRecord,
  type StoredRunRecord,
  wokenRunRecord,
} from "./run_record.ts";
import type { RunStore, WorkflowStoreCall } from "./run_store.ts";

/** Returns the steps that notify a run's parent that the run has ended. There are none if the run has no parent. */
export async function parentNotificationSteps(
  runs: RunStore,
  { parent, ended }: RunRecord,
  call?: WorkflowStoreCall,
): Promise<KvStep[]> {
  const storedParent = await readLiveParent(runs, parent, call);
  // Do not notify a parent that was retried and requeued, because it checks its children by itself. Also, the same
  // commit may change its record, to admit it under its limit.
  if (storedParent === undefined || storedParent.runRecord.requeued) return [];
  const runRecord = {
    ...storedParent.runRecord,
    notices: withNotice(storedParent.runRecord.notices, { call: parent!.call, time: ended! }),
  };
  return runs.ofSibling(parent!.workflow).replacing(
    storedParent,
    runRecord.state === "blocked" ? runRecord : wokenRunRecord(runRecord, ended!),
  );
}

/** Whether the parent of an ended run has yet to read the run's result. */
export async function isResultAwaitedByParent(runs: RunStore, { parent }: RunRecord): Promise<boolean> {
  const { notices = [], requeued = false } = (await readLiveParent(runs, parent))?.runRecord ?? {};
  return requeued || notices.some(({ call }) => call === parent!.call);
}

/** Adds a notification to the list, unless there already is one for the same call. */
export function withNotice(
  notices: readonly ChildNotification[] = [],
  notice: ChildNotification,
): readonly ChildNotification[] {
  return notices.some(({ call }) => call === notice.call) ? notices : [...notices, notice];
}

async function readLiveParent(
  runs: RunStore,
  parent: ParentRunRef | undefined,
  call?: WorkflowStoreCall,
): Promise<StoredRunRecord | undefined> {
  const storedParent = parent && await runs.ofSibling(parent.workflow).read(parent.id, call);
  return storedParent?.runRecord.ended === undefined ? storedParent : undefined;
}
