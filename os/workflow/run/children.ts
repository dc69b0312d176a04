/**
 * Starts, reads and cancels the children of a run in its own service. The run's owner commits the results, so a child is stored in the
 * same commit as the journal entry of its call.
 *
 * @module
 */

import { MuonError, valueText } from "../../../runtime/base/model/errors.ts";
import type { KvStep } from "../../store/kv.ts";
import { accountOfStartEntry } from "../internal/accounts.ts";
import type { ChildRun } from "../flow.ts";
import { type EngineDependencies, onFaultOf } from "../internal/dependencies.ts";
import {
  decode,
  type JournalStartEntry,
  type JournalTaskEntry,
  MAX_VALUE_BYTES,
  reasonTextOf,
} from "../replay/journal_entries.ts";
import { type ChildCall, taskLabelOf } from "../replay/tasks.ts";
import { canceledError, readRunEnd } from "../internal/result.ts";
import { type CheckedInput, checkRunInput, prepareNewRun } from "../internal/new_run.ts";
import { deleteRun } from "../store/deletion.ts";
import type { ChildNotification, ParentRunRef, RunRecord, StoredRunRecord } from "../store/run_record.ts";
import { withNotice } from "../store/notices.ts";
import { publicId, storedId } from "../store/run_id.ts";
import type { WorkflowStoreCall } from "../store/run_store.ts";
import {
  callEntryOf,
  defaultChildId,
  errorEntryOf,
  lostChildEntryOf,
  takenIdEntryOf,
} from "./call_entries.ts";
import { type ChildTask, MAX_CHILDREN_PER_TASK } from "./calls.ts";

/** The parent run on whose children a child task works. */
export interface ParentRunContext {
  /** The dependencies of the parent's engine. */
  readonly dependencies: EngineDependencies;
  /** The id under which the parent is stored. */
  readonly id: string;
  /** The parent's run record. */
  readonly runRecord: RunRecord;
  /** The parent's first journal entry, which has the metadata and the account that its children inherit. */
  readonly start: JournalStartEntry;
  /** Whether the parent has failed or is canceled. */
  readonly isUndoing: boolean;
  /** The timeout for store operations. */
  readonly storeCallOptions: WorkflowStoreCall;
  /** The current time, in ms since the epoch. */
  readonly now: number;
}

/** A problem with a child call, which blocks the parent as soon as its running steps have ended. */
export interface CallFault {
  /** A description of the problem, for people. */
  readonly reason: string;
  /**
   * A journal entry to record together with the block. If it is set, the run waits for an operator.
   * @default {the run is tried again later}
   */
  readonly journalEntry?: JournalTaskEntry;
}

/** What to commit after a child task. */
export interface ChildTaskResult {
  /** The journal entries of the calls. */
  readonly journalEntries: readonly JournalTaskEntry[];
  /** The new list of child notifications for the run record. @default {the list is unchanged} */
  readonly notices?: readonly ChildNotification[];
  /** The commit steps that store new children. */
  readonly steps?: readonly KvStep[];
  /** A function to call after the commit has succeeded. */
  readonly onCommit?: () => void;
  /** A problem that blocks the run. If it is set, there is nothing to commit. */
  readonly fault?: CallFault;
}

/** Performs a child task, and returns what to commit. It is safe to repeat. */
export function performChildTask(
  parentRun: ParentRunContext,
  { action, calls }: ChildTask,
): Promise<ChildTaskResult> {
  return { start, collect: collectChildResults, cancel: cancelChildren, check: checkChildren }[action](
    parentRun,
    calls,
  );
}

/** Starts the first child, and as many of the following children as can share its commit. */
async function start(parentRun: ParentRunContext, calls: readonly ChildCall[]): Promise<ChildTaskResult> {
  const callsInCommit = callsSharingCommit(parentRun, calls);
  const startResults = await Promise.all(callsInCommit.map((call) => startChild(parentRun, call)));
  const steps = startResults.flatMap(({ steps = [] }) => steps);
  const bytes = steps.reduce((sum, { value }) => sum + (value?.length ?? 0), 0);
  if (
    bytes > MAX_VALUE_BYTES || startResults.some(({ fault, notices }) => (fault ?? notices) !== undefined)
  ) {
    return startResults[0]!;
  }
  return {
    journalEntries: startResults.flatMap(({ journalEntries }) => journalEntries),
    steps,
    onCommit: () => startResults.forEach(({ onCommit }) => onCommit?.()),
  };
}

/**
 * Returns the first calls whose children can be started in one commit. A commit can change each key only once, so it
 * has at most one child with a limit, and no id twice.
 */
function callsSharingCommit(
  { dependencies }: ParentRunContext,
  calls: readonly ChildCall[],
): readonly ChildCall[] {
  let bytes = 0;
  const endIndex = calls.findIndex(({ workflow, id, input }, index) =>
    dependencies.findSibling(workflow)?.dependencies.workflow.settings.limit !== undefined ||
    (id !== undefined && calls.findIndex((other) => other.id === id) < index) ||
    (bytes += input.length) > MAX_VALUE_BYTES / 2
  );
  return endIndex < 0 ? calls : calls.slice(0, Math.max(1, endIndex));
}

async function startChild(parentRun: ParentRunContext, call: ChildCall): Promise<ChildTaskResult> {
  const {
    dependencies,
    id,
    runRecord,
    start: { metadata, account, isCaused },
    storeCallOptions,
    now,
  } = parentRun;
  const { workflow, tag } = call;
  const parent: ParentRunRef = {
    workflow: dependencies.workflow.member,
    id,
    call: tag,
    places: dependencies.limiters.permitsOf(runRecord),
    onFault: onFaultOf(dependencies, runRecord),
  };
  const engine = dependencies.findSibling(workflow);
  if (engine === undefined) {
    return cannotBeginResult(call, `${dependencies.workflow.service} has no workflow ${valueText(workflow)}`);
  }
  let input: CheckedInput;
  try {
    input = await checkRunInput(engine.dependencies, decode(call.input), parent);
  } catch (error) {
    return cannotBeginResult(call, reasonTextOf(error));
  }
  const { runs, workflow: { member, settings } } = engine.dependencies;
  const starterAccount = runRecord.account ?? accountOfStartEntry(parentRun.start);
  const child: ChildRun = {
    workflow: member,
    id: call.id ?? defaultChildId(publicId(id), call),
    ...settings.perAccount && starterAccount !== undefined && { account: starterAccount },
  };
  const childId = storedId(child.id, child.account);
  const openEntry: JournalTaskEntry = { ...callEntryOf(call, "open", now), child };
  const existingRun = await runs.read(childId, storeCallOptions);
  const isChildOfThisCall = existingRun?.runRecord.parent?.call === tag;
  // A restore may have brought back the run record of an ended child without its result. Delete such a child, and start
  // it again.
  const isLost = isChildOfThisCall && existingRun.runRecord.ended !== undefined &&
    await readRunEnd(runs, existingRun, storeCallOptions) === undefined;
  if (existingRun?.runRecord.deleting || isLost) await deleteRun(runs, existingRun);
  else if (isChildOfThisCall) {
    return { journalEntries: [openEntry], notices: withNoticesFor(parentRun, [call]) };
  } else if (existingRun !== undefined) {
    return { journalEntries: [takenIdEntryOf(call, child, now)] };
  }
  const startEntry = {
    kind: "start",
    value: input.value,
    metadata,
    account,
    seed: tag,
    ...isCaused && { isCaused },
  } as const;
  const newRunCommit = await prepareNewRun(engine.dependencies, {
    ...input,
    id: childId,
    startEntry,
    account: starterAccount,
    parent,
  });
  return {
    journalEntries: [openEntry],
    steps: [...runs.replacing({ id: childId, revision: 0 }, newRunCommit.runRecord), ...newRunCommit.steps],
    onCommit: () => engine.worker.expectDueRun(newRunCommit.runRecord.due),
  };
}

function cannotBeginResult(call: ChildCall, reason: string): ChildTaskResult {
  return { journalEntries: [], fault: { reason: `Cannot begin ${taskLabelOf(call)}: ${reason}` } };
}

async function collectChildResults(
  parentRun: ParentRunContext,
  calls: readonly ChildCall[],
): Promise<ChildTaskResult> {
  const results = await Promise.all(calls.map((call) => readChildResult(parentRun, call)));
  const journalEntries = results.filter((journalEntry) => journalEntry !== undefined);
  const missingChildEntry = journalEntries.find(({ kind }) => kind === "retry");
  if (missingChildEntry !== undefined) {
    return {
      journalEntries: [],
      fault: { reason: missingChildEntry.reason!, journalEntry: missingChildEntry },
    };
  }
  // Keep a call's notification until its journal entry is recorded, because one commit may not have capacity for all
  // entries.
  const runningTags = new Set(calls.filter((_, index) => results[index] === undefined).map(({ tag }) => tag));
  return {
    journalEntries,
    notices: (parentRun.runRecord.notices ?? []).filter(({ call }) => !runningTags.has(call)),
  };
}

/** Returns the journal entry for a child's result, or `undefined` if the child has not ended. */
async function readChildResult(
  parentRun: ParentRunContext,
  call: ChildCall,
): Promise<JournalTaskEntry | undefined> {
  const { dependencies, isUndoing, storeCallOptions, now } = parentRun;
  const { workflow, id } = call.child!;
  const storedChild = await readChild(parentRun, call);
  if (storedChild !== undefined && storedChild.runRecord.ended === undefined) return undefined;
  const childEnd = storedChild &&
    await readRunEnd(dependencies.runs.ofSibling(workflow), storedChild, storeCallOptions);
  if (childEnd === undefined) return lostChildEntryOf(call, { isUndoing, now });
  if (childEnd.state === "done") return { ...callEntryOf(call, "ok", now), value: childEnd.value };
  const failure = childEnd.state === "failed"
    ? { ...callEntryOf(call, "error", now), value: childEnd.value, reason: storedChild!.runRecord.reason! }
    : errorEntryOf(call, canceledError(id), now);
  return { ...failure, child: call.child!, ...storedChild!.runRecord.hasUndone && { hasUndone: true } };
}

/** Cancels children. The parent gets a notification for each child, because the child may have ended already. */
async function cancelChildren(
  parentRun: ParentRunContext,
  calls: readonly ChildCall[],
): Promise<ChildTaskResult> {
  const { dependencies, storeCallOptions, now } = parentRun;
  const uncancelable: string[] = [];
  await Promise.all(calls.map(async (call) => {
    const storedChild = await readChild(parentRun, call);
    if (storedChild === undefined || storedChild.runRecord.ended !== undefined) return;
    const { workflow, id } = call.child!;
    const engine = dependencies.findSibling(workflow);
    if (engine === undefined) {
      return void uncancelable.push(`the child "${id}": this code lacks its workflow ${workflow}`);
    }
    try {
      await engine.operations.cancel({ id: storedChild.id, byParent: true }, storeCallOptions);
    } catch (error) {
      if (!["failed_precondition", "not_found"].includes(MuonError.from(error).status)) throw error;
    }
  }));
  if (uncancelable.length > 0) {
    return { journalEntries: [], fault: { reason: `Cannot cancel ${uncancelable[0]}` } };
  }
  return {
    journalEntries: calls.map((call) => callEntryOf(call, "cancel", now)),
    notices: withNoticesFor(parentRun, calls),
  };
}

async function checkChildren(
  parentRun: ParentRunContext,
  calls: readonly ChildCall[],
): Promise<ChildTaskResult> {
  const endedOrLostCalls: ChildCall[] = [];
  for (let offset = 0; offset < calls.length; offset += MAX_CHILDREN_PER_TASK) {
    await Promise.all(
      calls.slice(offset, offset + MAX_CHILDREN_PER_TASK).map(async (call) => {
        const storedChild = await readChild(parentRun, call);
        if (storedChild === undefined || storedChild.runRecord.ended !== undefined) {
          endedOrLostCalls.push(call);
        }
      }),
    );
  }
  return { journalEntries: [], notices: withNoticesFor(parentRun, endedOrLostCalls) };
}

/**
 * Returns the stored child of a call, or `undefined` if it is gone. The tag is checked, because another run may take
 * the id after the child is deleted.
 */
async function readChild(
  { dependencies, storeCallOptions }: ParentRunContext,
  { child, tag }: ChildCall,
): Promise<StoredRunRecord | undefined> {
  const storedChild = await dependencies.runs.ofSibling(child!.workflow).read(
    storedId(child!.id, child!.account),
    storeCallOptions,
  );
  return storedChild?.runRecord.parent?.call === tag && !storedChild.runRecord.deleting
    ? storedChild
    : undefined;
}

function withNoticesFor(
  { runRecord: { notices = [] }, now }: ParentRunContext,
  calls: readonly ChildCall[],
): readonly ChildNotification[] {
  return calls.reduce((all, { tag }) => withNotice(all, { call: tag, time: now }), notices);
}
