/**
 * Starts, reads and cancels the children of a run in another service: the parent's side of `flow.call`.
 *
 * No commit spans both stores. So the parent first records that it is `starting` a child, and then calls the service.
 * A parent that undoes settles such a start before it cancels the child.
 *
 * @module
 */

import {
  errorReason,
  isMisdirected,
  MuonError,
  ofCall,
  withReason,
} from "../../../runtime/base/model/errors.ts";
import { fromBase64 } from "../../../runtime/base/util/bytes.ts";
import { isUnexpectedFailure } from "../../responses/failures.ts";
import { canceledError } from "../internal/result.ts";
import {
  decodeError,
  type JournalTaskEntry,
  reasonTextOf,
  WORKFLOW_ERROR_ID,
} from "../replay/journal_entries.ts";
import { type ChildCall, taskLabelOf } from "../replay/tasks.ts";
import {
  callEntryOf,
  defaultChildId,
  errorEntryOf,
  lostChildEntryOf,
  takenIdEntryOf,
} from "../run/call_entries.ts";
import { type ChildTask, MAX_CHILDREN_PER_TASK } from "../run/calls.ts";
import type { CallFault } from "../run/children.ts";
import { isRefusalOfRun } from "../run/uncaught_faults.ts";
import { withLatestNotice } from "../store/notices.ts";
import { publicId } from "../store/run_id.ts";
import type { RunRecord, ServiceContact } from "../store/run_record.ts";
import { callChild, type CallingParent } from "./child_client.ts";
import type { ChildReport, ChildState } from "./messages.ts";
import { MAX_QUIET_OUTAGE } from "./outage.ts";

/** The parent on whose children a task works. */
export interface RemoteParent extends CallingParent {
  /** The names of the calls whose start this task sends for the first time, so that no earlier request can arrive. */
  readonly freshCalls: ReadonlySet<string>;
}

/** What to commit after a child task in another service. */
export interface RemoteTaskResult {
  /** The journal entries of the calls. */
  readonly journalEntries: readonly JournalTaskEntry[];
  /** Applies the task's changes to the run record, which may have got further notices during the calls. */
  readonly update: (runRecord: RunRecord) => RunRecord;
  /** A problem that blocks the run after the commit. */
  readonly fault: CallFault | undefined;
}

/** What a task has found out about one call. */
interface CallOutcome {
  readonly journalEntry?: JournalTaskEntry;
  /** When the child has ended or was found to be lost, if its result is left to a later task. */
  readonly endedAt?: number | undefined;
  /** Whether the child has not ended, although it has a notice. */
  readonly isRunning?: true;
  /** The entry with which the run is blocked, because the child is gone. */
  readonly loss?: JournalTaskEntry;
  /** Why the service has not responded as it should. */
  readonly failure?: MuonError;
}

const FAILED_ACTION_TEXTS: Readonly<Record<ChildTask["action"], string>> = {
  start: "Cannot begin",
  collect: "Cannot read the result of",
  cancel: "Cannot cancel",
  check: "Cannot check",
};

/** Returns the journal entries that must be recorded before a task may start children. */
export function startingEntriesOf(
  { action, calls, service }: ChildTask,
  { id, now }: { readonly id: string; readonly now: number },
): JournalTaskEntry[] {
  return calls.filter(({ child }) => action === "start" && child === undefined).map((call) => ({
    ...callEntryOf(call, "starting", now),
    child: {
      service: service!,
      workflow: call.workflow,
      id: call.id ?? defaultChildId(publicId(id), call),
      ...call.account !== undefined && { account: call.account },
    },
  }));
}

/** Performs a child task in another service, and returns what to commit. It is safe to repeat, and never rejects. */
export async function performRemoteTask(parent: RemoteParent, task: ChildTask): Promise<RemoteTaskResult> {
  const { dependencies: { system: { clock }, log }, runRecord } = parent;
  const outcomes: (CallOutcome & { readonly call: ChildCall })[] = [];
  // Stop at the first failure, because a check may have thousands of children in a service that hangs.
  while (outcomes.length < task.calls.length && !outcomes.some(({ failure }) => failure)) {
    const calls = task.calls.slice(outcomes.length, outcomes.length + MAX_CHILDREN_PER_TASK);
    outcomes.push(
      ...await Promise.all(calls.map(async (call) => ({ call, ...await outcomeOf(parent, task, call) }))),
    );
  }
  const now = Math.floor(clock.wall());
  const failed = outcomes.find(({ failure }) => failure !== undefined);
  const reason = failed &&
    `${FAILED_ACTION_TEXTS[task.action]} ${taskLabelOf(failed.call)} in ${task.service}: ${
      reasonTextOf(failed.failure)
    }`;
  if (reason !== undefined && !parent.signal.aborted) {
    log.warn("a call to the service of a child has failed", { run: publicId(parent.id), reason });
  }
  // Do not let a failed check delay or block the run, because the child may have a long way to go.
  const failure = task.action === "check" ? undefined : failed?.failure;
  const failingSince = runRecord.contacts?.find(({ service }) => service === task.service)?.failingSince ??
    now;
  const isDelayed = failure !== undefined && isOutage(failure);
  const contact: ServiceContact = {
    service: task.service!,
    time: now,
    ...isDelayed && { failingSince, reason },
  };
  const isBlocked = failure !== undefined && (!isDelayed || now - failingSince >= MAX_QUIET_OUTAGE);
  const loss = outcomes.find((outcome) => outcome.loss)?.loss;
  const advice = parent.isUndoing ? ". If that service is gone for good, cancel this run with --force" : "";
  return {
    // Record the results in the order in which the children have ended, so that the first one wins a race.
    journalEntries: outcomes.flatMap(({ journalEntry }) => journalEntry ?? []).sort((a, b) => a.time - b.time)
      .map((journalEntry) => ({ ...journalEntry, time: now })),
    update: (current) => ({
      ...current,
      notices: noticesAfter(outcomes, { before: runRecord, current }),
      contacts: [...(current.contacts ?? []).filter(({ service }) => service !== task.service), contact],
    }),
    fault: loss
      ? { reason: loss.reason!, journalEntry: loss }
      : isBlocked
      ? { reason: reason + advice }
      : undefined,
  };
}

/** Removes only the notices that the task has seen, because a child may have ended since it was read. */
function noticesAfter(
  outcomes: readonly (CallOutcome & { readonly call: ChildCall })[],
  { before, current }: Readonly<Record<"before" | "current", RunRecord>>,
): RunRecord["notices"] {
  const runningTags = new Set(outcomes.filter(({ isRunning }) => isRunning).map(({ call }) => call.tag));
  const falseNotices = (before.notices ?? []).filter(({ call }) => runningTags.has(call));
  return outcomes.reduce(
    (notices, { call, endedAt }) =>
      endedAt === undefined ? notices : withLatestNotice(notices, { call: call.tag, time: endedAt }),
    (current.notices ?? []).filter(({ call, time }) =>
      !falseNotices.some((notice) => notice.call === call && notice.time === time)
    ) as NonNullable<RunRecord["notices"]>,
  );
}

async function outcomeOf(parent: RemoteParent, task: ChildTask, call: ChildCall): Promise<CallOutcome> {
  const { action, until = Infinity } = task;
  const { clock } = parent.dependencies.system;
  let report: ChildReport;
  try {
    report = await callChild(parent, call, action === "start" || action === "cancel" ? action : "result");
  } catch (error) {
    return outcomeOfFailure(parent, { action, call, failure: MuonError.from(error) });
  }
  const now = Math.floor(clock.wall());
  // Do not trust a time in the future, because the clocks of two services differ.
  const endedAt = report.closed === undefined ? report.ended && Math.min(report.ended, now) : now;
  if (action === "check") return { endedAt };
  if (action === "cancel") return { journalEntry: callEntryOf(call, "cancel", now), endedAt };
  if (report.closed === "taken") return { journalEntry: takenIdEntryOf(call, call.child!, now) };
  if (report.closed === "unstarted" && parent.isUndoing) {
    return { journalEntry: errorEntryOf(call, canceledError(call.child!.id), now) };
  }
  if (report.closed !== undefined) {
    const journalEntry = lostChildEntryOf(call, { isUndoing: parent.isUndoing, now });
    return parent.isUndoing ? { journalEntry } : { loss: journalEntry };
  }
  if (action === "start") {
    const { service, id } = call.child!;
    const child = {
      service,
      workflow: report.workflow,
      id,
      ...report.account && { account: report.account },
    };
    return { journalEntry: { ...callEntryOf(call, "open", now), child }, endedAt };
  }
  if (endedAt === undefined) return { isRunning: true };
  return endedAt > until ? { endedAt } : { journalEntry: resultEntryOf(call, report, endedAt) };
}

function outcomeOfFailure(
  { dependencies: { system: { clock } }, runRecord, freshCalls, signal }: RemoteParent,
  { action, call, failure }: Pick<ChildTask, "action"> & {
    readonly call: ChildCall;
    readonly failure: MuonError;
  },
): CallOutcome {
  const now = Math.floor(clock.wall());
  if (runRecord.isForced && !signal.aborted) {
    if (action === "check") return { endedAt: now };
    const text = `An operator has given up the child "${call.child!.id}": ${reasonTextOf(failure)}`;
    const error = new MuonError("unavailable", text, { id: WORKFLOW_ERROR_ID });
    return { journalEntry: { ...errorEntryOf(call, error, now), child: call.child! } };
  }
  const isUnstarted = freshCalls.has(call.name) && (failure.notProcessed || !isUnexpectedFailure(failure));
  if (!isUnstarted) return { failure };
  if (isRefusalOfRun(failure)) return { journalEntry: errorEntryOf(call, failure, now) };
  // Take the start back, so that a cancellation needs no response from this service.
  return { journalEntry: { ...callEntryOf(call, "retry", now), reason: reasonTextOf(failure) }, failure };
}

function resultEntryOf(
  call: ChildCall,
  { state, value, reason, hasUndone }: ChildState,
  time: number,
): JournalTaskEntry {
  const bytes = value === undefined ? undefined : fromBase64(value);
  if (state === "done") return { ...callEntryOf(call, "ok", time), value: bytes };
  const error = state === "failed" ? asResponse(decodeError(bytes!)) : canceledError(call.child!.id);
  return {
    ...errorEntryOf(call, error, time),
    ...state === "failed" && { reason: reason! },
    child: call.child!,
    ...hasUndone && { hasUndone },
  };
}

/** Marks the error of a child as the response of another service, which the parent's callers see only if it declares it. */
function asResponse(error: MuonError): MuonError {
  const { status, detail, id, code, details } = error;
  return ofCall(
    withReason(new MuonError(status, detail, { id, code, details, answered: true }), errorReason(error)),
  );
}

function isOutage(failure: MuonError): boolean {
  return isUnexpectedFailure(failure) || isMisdirected(failure);
}
