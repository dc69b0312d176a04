/**
 * Notifies a parent of the end of its child. The child's last commit, or the call of a child in another service, adds a
 * notification to the parent's run record. The parent then reads the result itself.
 *
 * @module
 */

import { ownError } from "../../../runtime/base/model/own_errors.ts";
import type { KvStep } from "../../store/kv.ts";
import {
  type ChildNotification,
  isWaitingToBegin,
  type ParentRunRef,
  type RunRecord,
  type StoredRunRecord,
  wokenRunRecord,
} from "./run_record.ts";
import type { RunStore, WorkflowStoreCall } from "./run_store.ts";

/** The number of children that fit into one journal. */
const MAX_NOTICES = 5_000;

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

/**
 * Adds a notification to the list, in place of an earlier one for the same call. Any caller can send the notice of a
 * child in another service, and a false one must not hide the true one.
 */
export function withLatestNotice(
  notices: readonly ChildNotification[] = [],
  notice: ChildNotification,
): readonly ChildNotification[] {
  return [...notices.filter(({ call }) => call !== notice.call), notice].sort((a, b) => a.time - b.time);
}

/**
 * Returns the record of a parent with the notices of children in other services, or `undefined` if the parent has ended.
 * The parent's owner drops a notice that belongs to no open call.
 *
 * @throws {MuonError} `resource_exhausted`, if the parent has more notices than it can have children.
 */
export function withRemoteNotices(
  runRecord: RunRecord,
  newNotices: readonly ChildNotification[],
  now: number,
): RunRecord | undefined {
  if (runRecord.ended !== undefined) return undefined;
  const notices = newNotices.reduce(
    (notices: readonly ChildNotification[], { call, time }) =>
      withLatestNotice(notices, { call, time: Math.min(time, now) }),
    runRecord.notices ?? [],
  );
  if (notices.length > MAX_NOTICES) {
    throw ownError("resource_exhausted", `The run has ${MAX_NOTICES} notices that it has not read`);
  }
  const mayWake = runRecord.state !== "blocked" && !isWaitingToBegin(runRecord);
  return { ...mayWake ? wokenRunRecord(runRecord, now) : runRecord, notices };
}

async function readLiveParent(
  runs: RunStore,
  parent: ParentRunRef | undefined,
  call?: WorkflowStoreCall,
): Promise<StoredRunRecord | undefined> {
  const storedParent = parent && await runs.ofSibling(parent.workflow).read(parent.id, call);
  return storedParent?.runRecord.ended === undefined ? storedParent : undefined;
}
