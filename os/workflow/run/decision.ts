/**
 * Decides what the node that owns a run does next. The decision has no state and no I/O, so after a refused commit the
 * owner simply decides again.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { digest } from "../../responses/digest.ts";
import type { RunState } from "../flow.ts";
import { explainError } from "../replay/explanation.ts";
import {
  encodeError,
  type JournalRunEntry,
  type JournalTaskEntry,
  reasonTextOf,
  WORKFLOW_ERROR_ID,
} from "../replay/journal_entries.ts";
import type { Replay } from "../replay/replay.ts";
import { isSleepOrWait, isStep, type Step, stepDeadlineOf, type Task, taskLabelOf } from "../replay/tasks.ts";
import { endedRunRecord, type RunRecord, toDueTime } from "../store/run_record.ts";
import type { RunningAttempt } from "./attempt.ts";
import { type ChildTask, nextChildTask, outageReasonOf } from "./calls.ts";
import type { CallFault } from "./children.ts";
import {
  activeRunRecord,
  blockedRunRecord,
  type EntriesToRecord,
  restartedRunRecord,
} from "./run_records.ts";
import { expiryEntryOf, planIdleSteps } from "./idle_steps.ts";
import { noEffectAdvice, otherFailedSteps } from "./no_effect_advice.ts";
import { endedSleepsAndWaits, offeredSignalsOf, openEntryOf } from "./sleeps_and_waits.ts";

/** What the owner knows about a run, after all recorded journal entries have been applied to the method. */
export interface RunSituation {
  /** The state of the method, including its open tasks. */
  readonly replay: Replay;
  /** How the method has ended, ready to be recorded. */
  readonly conclusion: MethodConclusion | undefined;
  /** The run record as the owner last saw it. */
  readonly runRecord: RunRecord;
  /** The size of the journal. `entryCount` leaves out the entries of failed attempts that are retried. */
  readonly size: Readonly<Record<"entryCount" | "batchCount" | "bytes", number>>;
  /** The attempts that are running, or whose results are not recorded yet, by step name. */
  readonly activeAttempts: ReadonlyMap<
    string,
    Pick<RunningAttempt, "blocksRun" | "needsOperator" | "hasUnknownOutcome">
  >;
  /** The journal entries of finished attempts that are not recorded yet, oldest first. */
  readonly finishedEntries: readonly JournalTaskEntry[];
  /** A problem that a child task has found, and that a deploy or an operator must fix. */
  readonly callFault: CallFault | undefined;
  /** The version of this node's code. */
  readonly version: number;
  /** Whether the node is stopping or the workflow is paused, so that no further step begins. */
  readonly isStopping: boolean;
  /** How long a run stays in the store after its end, in ms. */
  readonly retention: number;
  /** Whether a full journal blocks the run, instead of failing it. */
  readonly blocksWhenFull: boolean;
  /** The current time, in ms since the epoch. */
  readonly now: number;
}

/** The content of the journal entries `undo` and `end`. */
type RunEndFields = Omit<JournalRunEntry, "kind" | "time">;

/** The end of a method: its encoded output or next input, the encoded error for its callers, or what blocks the run. */
export interface MethodConclusion extends RunEndFields {
  /** How the method has ended. A `fault` is a `MuonError` that is not deliberate. */
  readonly as: "returned" | "restarted" | "failed" | "fault" | "bug";
}

/**
 * What the owner of a run does next. If the decision has no journal entries, no run record, no child task and no block,
 * the owner waits.
 */
export interface Decision extends EntriesToRecord {
  /** The steps to begin. */
  readonly stepsToBegin?: readonly Step[];
  /** The child task to perform, which produces the next journal entries. */
  readonly childTask?: ChildTask;
  /** The run record to write when the owner releases the run, because it is parked, blocked, restarted or ended. */
  readonly recordOnRelease?: RunRecord;
  /** Whether to block the run for the fault that its method has thrown. */
  readonly blocksForThrown?: true;
  /** The latest time at which the owner must decide again. */
  readonly nextDecisionAt?: number;
}

/**
 * A run fails or is blocked when its journal reaches this number of entries or bytes. Its undos may then add
 * the same amount again.
 */
export const MAX_JOURNAL_SIZE = { entryCount: 10_000, bytes: 16 * 2 ** 20 } as const;
const FULL_JOURNAL_MESSAGE =
  `The journal has reached its limit of ${MAX_JOURNAL_SIZE.entryCount} facts or 16 MiB. Let a long run return flow.restart(…), or start a successor`;
/**
 * A commit is full after this many journal entries or bytes of values. This keeps the stored batch below 900
 * kB.
 */
const COMMIT_LIMITS = { entryCount: 64, bytes: 256 * 1_024 } as const;

/** Returns the fraction of the maximum journal size that a run has used. 1 means that the journal is full. */
export function journalUsageOf({ entryCount, bytes }: RunSituation["size"]): number {
  return Math.max(entryCount / MAX_JOURNAL_SIZE.entryCount, bytes / MAX_JOURNAL_SIZE.bytes);
}

/** Returns what to do next. */
export function decide(situation: RunSituation): Decision {
  const {
    replay,
    replay: { problem },
    conclusion = problem === undefined ? undefined : { as: "bug", reason: problem },
    runRecord,
    activeAttempts,
    finishedEntries,
    now,
  } = situation;
  if (replay.mismatchReason !== undefined) {
    return { recordOnRelease: blockedRunRecord(runRecord, replay.mismatchReason, now) };
  }
  if (replay.undoStartEntry !== undefined) return blockForCall(situation) ?? decideUndo(situation);
  // Record the `undo` entry before the results of running steps, so that the method reaches no further step.
  const failure = failureOf(situation);
  if (failure !== undefined) {
    const { value, reason, reasonFields } = failure;
    return {
      journalEntries: [{ kind: "undo", time: now, value, reason, ...reasonFields && { reasonFields } }],
    };
  }
  if (conclusion === undefined) {
    return blockForFault(situation) ?? blockForCall(situation) ?? decideOpenTasks(situation, replay.tasks());
  }
  if (conclusion.as === "bug" || conclusion.as === "fault") {
    // The attempt of a step that needs an operator is recorded last, in the same commit as the block.
    if (finishedEntries.some(({ name }) => activeAttempts.get(name)!.needsOperator)) {
      return blockForFault(situation)!;
    }
    if (activeAttempts.size > 0) return { journalEntries: firstCommitBatchOf(finishedEntries) };
    return conclusion.as === "fault"
      ? { blocksForThrown: true }
      : { recordOnRelease: blockedRunRecord(runRecord, conclusion.reason!, now) };
  }
  // Before the run ends, a step that the method has not awaited, such as the loser of a race, still gets its first
  // attempt, and a child may still finish.
  const remainingTasks = replay.tasks().filter((task) =>
    task.type === "call" || (isStep(task) && (task.failedAttemptCount === 0 || activeAttempts.has(task.name)))
  );
  if (remainingTasks.length > 0) return blockForCall(situation) ?? decideOpenTasks(situation, remainingTasks);
  return conclusion.as === "restarted"
    ? restart(situation, conclusion.value!)
    : decideEnd(situation, "done", conclusion);
}

function failureOf(
  { runRecord, conclusion, size, blocksWhenFull }: RunSituation,
): RunEndFields | undefined {
  if (runRecord.canceled) return {};
  if (conclusion?.as === "failed") return conclusion;
  if (conclusion !== undefined || blocksWhenFull || journalUsageOf(size) < 1) return undefined;
  const error = new MuonError(
    "out_of_range",
    FULL_JOURNAL_MESSAGE,
    { id: WORKFLOW_ERROR_ID },
  );
  return { value: encodeError(error), ...explainError("", reasonTextOf(error), { status: error.status }) };
}

/**
 * Blocks a run that has had a fault, or returns `undefined` if it has had none. No further step begins, and the running
 * steps are recorded first. The last failed attempt is recorded in the same commit as the block, because its step would
 * otherwise be due immediately.
 */
function blockForFault(
  {
    replay,
    runRecord,
    size,
    activeAttempts,
    finishedEntries,
    now,
  }: RunSituation,
): Decision | undefined {
  const faults = finishedEntries.filter(({ name }) => activeAttempts.get(name)!.blocksRun);
  const [fault] = faults;
  if (fault === undefined && journalUsageOf(size) < 1) return undefined;
  if (activeAttempts.size > faults.length) {
    return {
      journalEntries: firstCommitBatchOf(
        finishedEntries.filter(({ name }) => !activeAttempts.get(name)!.blocksRun),
      ),
    };
  }
  const activeRecord = activeRunRecord(runRecord, replay, replay.tasks());
  // A run with a full journal waits for an operator, because retrying later would not help.
  if (fault === undefined) {
    return {
      recordOnRelease: { ...blockedRunRecord(activeRecord, FULL_JOURNAL_MESSAGE, now), due: undefined },
    };
  }
  const faultsNeedingOperator = faults.filter(({ name }) => activeAttempts.get(name)!.needsOperator);
  const journalEntries = firstCommitBatchOf([
    ...faults.filter((journalEntry) => !faultsNeedingOperator.includes(journalEntry)),
    ...faultsNeedingOperator,
  ]);
  if (journalEntries.length < faults.length) return { journalEntries };
  if (faultsNeedingOperator[0] !== undefined) {
    const prefix = `Only resume repeats ${taskLabelOf(faultsNeedingOperator[0])}: `;
    const advice = noEffectAdvice(
      faultsNeedingOperator[0],
      otherFailedSteps(faultsNeedingOperator[0], replay.tasks(), faults),
    );
    const blockedRecord = blockedByAttempt(activeRecord, faultsNeedingOperator[0], {
      prefix,
      advice,
      now,
    });
    return { journalEntries, recordOnRelease: { ...blockedRecord, due: undefined } };
  }
  const blockedRecord = blockedByAttempt(activeRecord, fault, { now });
  // Try the run again no later than the end of a time limit, because its step must throw then.
  const dueAt = replay.tasks().filter(isStep).reduce(
    (earliest, step) => Math.min(earliest, stepDeadlineOf(step)),
    blockedRecord.due!,
  );
  return { journalEntries, recordOnRelease: { ...blockedRecord, due: Math.max(now, dueAt) } };
}

function blockedByAttempt(
  runRecord: RunRecord,
  attempt: JournalTaskEntry,
  { prefix = `An attempt of ${taskLabelOf(attempt)} has failed: `, advice = "", now }: {
    readonly prefix?: string;
    readonly advice?: string;
    readonly now: number;
  },
): RunRecord {
  const { reason, reasonFields } = explainError(prefix, attempt.reason! + advice, { step: attempt.name });
  return { ...blockedRunRecord(runRecord, reason!, now), reasonFields };
}

/** Blocks a run whose child cannot be started, found or canceled, after its running steps have been recorded. */
function blockForCall(
  {
    replay,
    runRecord,
    callFault,
    activeAttempts,
    finishedEntries,
    now,
  }: RunSituation,
): Decision | undefined {
  if (callFault === undefined) return undefined;
  if (activeAttempts.size > 0) return { journalEntries: firstCommitBatchOf(finishedEntries) };
  const blockedRecord = blockedRunRecord(
    activeRunRecord(runRecord, replay, replay.tasks()),
    callFault.reason,
    now,
  );
  return callFault.journalEntry === undefined
    ? { recordOnRelease: blockedRecord }
    : { journalEntries: [callFault.journalEntry], recordOnRelease: { ...blockedRecord, due: undefined } };
}

/**
 * Decides the next action of a run that is undoing. Undos run one at a time, after the last step and the last child
 * have ended.
 */
function decideUndo(situation: RunSituation): Decision {
  const {
    replay,
    runRecord,
    size,
    activeAttempts,
    finishedEntries,
    now,
  } = situation;
  const [firstFinishedEntry] = finishedEntries;
  if (firstFinishedEntry?.type === "undo") {
    const { blocksRun, hasUnknownOutcome } = activeAttempts.get(firstFinishedEntry.name)!;
    if (
      firstFinishedEntry.kind === "error" ||
      (firstFinishedEntry.kind === "retry" && journalUsageOf(size) >= 2)
    ) {
      const prefix = `The last attempt of ${taskLabelOf(firstFinishedEntry)} has failed: `;
      const blockedRecord = blockedByAttempt(runRecord, firstFinishedEntry, {
        prefix,
        advice: hasUnknownOutcome ? noEffectAdvice(firstFinishedEntry) : "",
        now,
      });
      return { journalEntries: [firstFinishedEntry], recordOnRelease: { ...blockedRecord, due: undefined } };
    }
    if (blocksRun) {
      return {
        journalEntries: [firstFinishedEntry],
        recordOnRelease: blockedByAttempt(runRecord, firstFinishedEntry, { now }),
      };
    }
  }
  const tasks = replay.tasks();
  if (activeAttempts.size > 0 && tasks[0]?.type !== "call") {
    return { journalEntries: firstCommitBatchOf(finishedEntries) };
  }
  if (tasks.length > 0) return decideOpenTasks(situation, tasks);
  return runRecord.canceled
    ? decideEnd(situation, "canceled", {})
    : decideEnd(situation, "failed", replay.undoStartEntry!);
}

function decideOpenTasks(situation: RunSituation, tasks: readonly Task[]): Decision {
  const {
    replay,
    runRecord,
    activeAttempts,
    finishedEntries,
    isStopping,
    now,
  } = situation;
  const idleSteps = tasks.filter(isStep).filter(({ name }) => !activeAttempts.has(name));
  const { stepsToBegin, limitEntries, expiredSteps, waitingSteps } = planIdleSteps(idleSteps, {
    resumed: runRecord.resumed,
    isStopping,
    now,
  });
  // Tasks end in the order of their times, also if no node was running at those times.
  const firstExpiry = expiredSteps[0] === undefined ? Infinity : stepDeadlineOf(expiredSteps[0]);
  const firstStepEnd = finishedEntries.reduce((earliest, { time }) => Math.min(earliest, time), firstExpiry);
  const pauses = tasks.filter(isSleepOrWait);
  // End only one sleep or wait per commit, because the method may then wait for a signal that arrived before the next
  // sleep or wait ended.
  const [endedPause] = endedSleepsAndWaits(pauses, offeredSignalsOf(runRecord, now), now);
  const unopenedPauses = pauses.filter((pause) => pause.until === undefined && pause !== endedPause?.pause);
  const openEntries = [...unopenedPauses.map((pause) => openEntryOf(pause, now)), ...limitEntries];
  const calls = tasks.filter((task) => task.type === "call");
  const isUndoing = replay.undoStartEntry !== undefined;
  const { childTask, dueAt: childTaskAt = Infinity } =
    nextChildTask(calls, { runRecord, isUndoing, now, until: endedPause?.endedAt ?? Infinity }) ?? {};
  if (childTaskAt <= now && !isStopping && firstStepEnd > childTaskAt) {
    // Record new sleeps and waits before the child task, so that they begin when the method requests them, however long
    // the child tasks take.
    return openEntries.length > 0
      ? { stepsToBegin, journalEntries: firstCommitBatchOf(openEntries) }
      : { stepsToBegin, childTask: childTask! };
  }
  if (
    endedPause !== undefined && childTaskAt > now &&
    firstStepEnd > endedPause.endedAt
  ) {
    const { pause: { type, name }, receivedSignal } = endedPause;
    return {
      stepsToBegin,
      receivedSignal,
      journalEntries: [...firstCommitBatchOf(openEntries), {
        kind: "ok",
        type,
        name,
        time: now,
        ...receivedSignal && { signal: receivedSignal.signal, digest: receivedSignal.digest },
      }],
    };
  }
  // End only one expired step per commit, because another task may have ended between two limits.
  const expiryEntries = expiredSteps.slice(0, 1).map((step) => expiryEntryOf(step, now));
  const journalEntries = firstCommitBatchOf([...openEntries, ...expiryEntries, ...finishedEntries]);
  const waitingTasks = [
    ...waitingSteps,
    ...pauses.map((pause) => ({ ...pause, until: pause.until ?? pause.deadlineFrom(now) })),
  ];
  const hasStepWork =
    stepsToBegin.length + activeAttempts.size + limitEntries.length + expiredSteps.length > 0;
  if (hasStepWork || journalEntries.length < unopenedPauses.length) {
    const nextDeadline = earliestDeadlineOf(waitingTasks.filter(({ until = now }) => until > now), now);
    return {
      stepsToBegin,
      journalEntries,
      nextDecisionAt: childTaskAt > now ? Math.min(nextDeadline, childTaskAt) : nextDeadline,
    };
  }
  const dueAt = Math.max(now, Math.min(earliestDeadlineOf(waitingTasks, now), childTaskAt));
  const activeRecord = activeRunRecord(runRecord, replay, [...waitingTasks, ...calls]);
  const state = activeRecord.state === "running" && dueAt > now ? "waiting" : activeRecord.state;
  return {
    journalEntries,
    recordOnRelease: {
      ...activeRecord,
      state,
      reason: activeRecord.reason ?? outageReasonOf(calls, runRecord),
      due: toDueTime(dueAt),
      owner: undefined,
      takeovers: undefined,
      blocks: undefined,
    },
  };
}

/**
 * Restarts a run. The run is released as due instead of being continued, so that a run which restarts all the time does
 * not starve the others.
 */
function restart(
  { replay, runRecord, size, version, now }: RunSituation,
  value: Uint8Array,
): Decision {
  const { seed, isCaused, isStrict, time, metadata, account } = replay.start!;
  const restart = { restarts: (runRecord.restarts ?? 0) + 1, started: runRecord.started, version };
  const unreadDigests = runRecord.inbox.map((signal) => signal.digest);
  return {
    journalEntries: [{
      kind: "start",
      time: now,
      value,
      metadata,
      account,
      seed: digest(seed ?? time),
      ...isCaused && { isCaused },
      ...isStrict && { isStrict },
      restart,
      unread: unreadDigests,
    }],
    recordOnRelease: restartedRunRecord(runRecord, {
      ...restart,
      format: 3,
      firstEntry: size.batchCount,
      due: now,
    }),
  };
}

function decideEnd(
  { replay: { hasUndone, hasFailedRemoteChild }, runRecord, size, retention, now }: RunSituation,
  state: RunState,
  { value, reason, reasonFields }: RunEndFields,
): Decision {
  return {
    journalEntries: [{ kind: "end", time: now, value, reason }],
    recordOnRelease: {
      ...endedRunRecord(runRecord, {
        state,
        reason,
        reasonFields,
        ended: now,
        lastEntry: size.batchCount,
        retention,
      }),
      ...hasUndone && { hasUndone },
      ...state === "failed" && hasFailedRemoteChild && { hasFailedRemoteChild },
    },
  };
}

function earliestDeadlineOf(tasks: readonly Task[], now: number): number {
  return tasks.reduce((earliest, { until = now }) => Math.min(earliest, until), Infinity);
}

/** Returns as many of the first journal entries as fit into one commit. */
export function firstCommitBatchOf(journalEntries: readonly JournalTaskEntry[]): JournalTaskEntry[] {
  const batch: JournalTaskEntry[] = [];
  let bytes = 0;
  for (const journalEntry of journalEntries) {
    bytes += journalEntry.value?.length ?? 0;
    if (batch.push(journalEntry) === COMMIT_LIMITS.entryCount || bytes >= COMMIT_LIMITS.bytes) break;
  }
  return batch;
}
