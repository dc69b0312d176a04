/**
 * Executes one run from its claim until it is parked, blocked or ended, in a loop of three phases: replay, decide and
 * commit.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { captureContext } from "../../../runtime/base/system/async_context.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { KvStep } from "../../store/kv.ts";
import { onFaultOf, requiresDeliberateErrors } from "../internal/dependencies.ts";
import { performRemoteTask, startingEntriesOf } from "../remote/remote_children.ts";
import { type JournalEntry, type JournalTaskEntry, WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import { Replay } from "../replay/replay.ts";
import type { Step } from "../replay/tasks.ts";
import { liveAsksOf } from "../store/asks.ts";
import { isAsk, type RunRecord, type UnreadSignal } from "../store/run_record.ts";
import { PAUSE_FLAG_LIFETIME } from "../store/pause_flag.ts";
import { firstViewPositionOf } from "../store/views.ts";
import { publicId } from "../store/run_id.ts";
import type { Journal } from "../store/run_store.ts";
import { type AttemptScope, RunningAttempt } from "./attempt.ts";
import type { ChildTask } from "./calls.ts";
import { type CallFault, performChildTask } from "./children.ts";
import { concludeReplay } from "./conclusion.ts";
import {
  decide,
  type Decision,
  firstCommitBatchOf,
  journalUsageOf,
  type MethodConclusion,
} from "./decision.ts";
import { activeRunRecord, blockedRunRecord, changesRunRecord, runRecordAfter } from "./run_records.ts";
import { readReceivedSignal } from "./received_signals.ts";
import { logRunRelease } from "./release_log.ts";
import { createMethodTickRunner } from "./method_ticks.ts";
import { LostRun, type RunClaim, RunOwnership } from "./ownership.ts";
import type { ParkedRun } from "./parked_runs.ts";
import { planRunBlock } from "./uncaught_faults.ts";
import { type ViewCommit, viewCommitOf } from "./view_commits.ts";
import { Wakeup } from "./wakeup.ts";

/** What an {@link Execution} needs from its worker. */
export interface ExecutionOptions extends Pick<AttemptScope, "dependencies" | "host"> {
  /** Whether the run should be parked as soon as its running steps have ended. */
  readonly isStopping: () => boolean;
}

/** A run that this node has just claimed, or started as its owner. */
export interface ClaimedRun {
  /** The run record with the claim that this node has written. */
  readonly claim: RunClaim;
  /** The run's journal. If `parked` is set, it has only the entries that were added since. */
  readonly journal: Journal;
  /** The cached state of the run, if this node has parked it earlier. @default {the method is replayed from the start} */
  readonly parked?: ParkedRun | undefined;
}

/** The shortest time between two commits that record only a run's progress, in ms. */
const PROGRESS_INTERVAL = 500;

/** A run that the owning node is executing, with its state in memory. */
export class Execution {
  readonly #options: ExecutionOptions;
  readonly #id: string;
  readonly #ownership: RunOwnership;
  readonly #replay: Replay;
  readonly #wakeup = new Wakeup();
  /** The attempts that are running, or whose results are not recorded yet, by step name. */
  readonly #activeAttempts = new Map<string, RunningAttempt>();
  #finishedEntries: JournalTaskEntry[] = [];
  /** The recorded journal entries that have not been applied to the replay yet. */
  #unappliedEntries: readonly JournalEntry[];
  /** Whether the unapplied journal entries are new, rather than replayed. */
  #areEntriesNew: boolean;
  #conclusion: MethodConclusion | undefined;
  #callFault: CallFault | undefined;
  /** Aborts the calls to children in other services. */
  #remoteCalls: AbortController | undefined;
  #restartBatchPosition: Execution["restart"];
  /** The latest progress that a step has reported, as JSON, unless it has been recorded. */
  #newProgress: string | undefined;
  #progressRecordedAt = -Infinity;
  #isRunRecordStale = false;
  #isAbandoned = false;
  readonly #replayCompletion = Promise.withResolvers<void>();
  /** Settles when {@link Execution.run} has ended. */
  readonly #releaseCompletion = Promise.withResolvers<void>();

  constructor(options: ExecutionOptions, { claim, journal, parked }: ClaimedRun) {
    const { dependencies, host, isStopping } = options;
    this.#options = options;
    this.#id = claim.id;
    this.#ownership = new RunOwnership(
      { dependencies, isStopping, onLeaseExpired: (error) => this.#onLeaseExpired(error) },
      claim,
      journal,
    );
    this.#unappliedEntries = parked?.unapplied.concat(journal.journalEntries) ?? journal.journalEntries;
    this.#areEntriesNew = journal.skippedEntryCount === 0 && journal.journalEntries.length === 1;
    const log = this.#log;
    this.#replay = parked?.replay ?? new Replay({
      workflow: dependencies.workflow,
      method: host.method,
      id: publicId(claim.id),
      version: claim.runRecord.version,
      firstClaimedAt: claim.runRecord.begun,
      log,
      runInOwnTick: createMethodTickRunner(dependencies, log),
    });
    this.#replay.onLateBug = (reason) => void this.#blockForLateBug(reason);
    this.#replay.mismatchReason = journal.damage;
    this.#replay.firstViewPosition = firstViewPositionOf(claim.runRecord);
  }

  /** Resolves when the journal has been replayed, or this node has released the run. */
  get replayed(): Promise<void> {
    return Promise.race([this.#replayCompletion.promise, this.#releaseCompletion.promise]);
  }

  /** The run record as this node last saw it. */
  get runRecord(): RunRecord {
    return this.#ownership.runRecord;
  }

  /**
   * The state with which a later claim can continue without a replay. It is `undefined` unless this node has parked the
   * run.
   */
  get parked(): ParkedRun | undefined {
    const { owner, state, firstEntry = 0, rewrites } = this.runRecord;
    // Do not cache a run that is undoing, because a retry may remove the journal entry that began the undos.
    if (owner !== undefined || (state !== "running" && state !== "waiting") || this.restart !== undefined) {
      return undefined;
    }
    const journalEnd = this.#ownership.journalEnd;
    return { replay: this.#replay, unapplied: this.#unappliedEntries, end: journalEnd, firstEntry, rewrites };
  }

  /** The index and revision of the journal batch with which this node has restarted the run, if it has. */
  get restart(): Readonly<Record<"index" | "revision", number>> | undefined {
    return this.#restartBatchPosition;
  }

  /** Describes the tasks that have not ended; `undefined` during a replay. */
  openTasks(): RunRecord["open"] {
    return this.#unappliedEntries.length > 0
      ? undefined
      : activeRunRecord(this.runRecord, this.#replay, this.#replay.tasks()).open;
  }

  /** Makes the execution read the run record again immediately, because a call to this node has changed it. */
  refresh(): void {
    this.#isRunRecordStale = true;
    this.#wakeup.raise();
  }

  /** Aborts the running steps. A node that stops then records the finished steps, and parks the run. */
  interrupt(): void {
    this.#abandonAttempts("This node no longer works on the run");
    this.#remoteCalls?.abort();
    this.#wakeup.raise();
  }

  /** Aborts the running steps, and records nothing more. Another node continues the run when the lease has expired. */
  abandon(): void {
    this.#isAbandoned = true;
    this.interrupt();
  }

  /** Executes the run, and resolves when this node has released it. Never rejects. */
  async run(): Promise<void> {
    try {
      while (this.runRecord.owner !== undefined && !this.#isAbandoned) await this.#runRound();
    } catch (error) {
      if (error instanceof LostRun) this.#reportLoss();
      else if (!this.#isAbandoned) {
        this.#log.warn("cannot record a run; it continues when its lease has ended", { error });
      }
    }
    this.abandon();
    this.#releaseCompletion.resolve();
  }

  get #log(): Logger {
    return this.#options.dependencies.log.with({ run: publicId(this.#id) });
  }

  #reportLoss(): void {
    if (!this.#ownership.hasExpired()) {
      return this.#log.info("the run has been taken over, parked or ended meanwhile");
    }
    this.#log.warn(
      "the run has been taken over, because its lease was not renewed in time; if a step blocks the process, raise the option lease",
      { lease: this.#options.dependencies.workflow.settings.lease },
    );
  }

  /**
   * Handles the expiry of the lease during a store outage. Aborts the steps that can be aborted, because they could
   * overlap with the steps of a new owner. The results of the other steps may still be recorded.
   */
  #onLeaseExpired(error: unknown): void {
    this.#log.warn("cannot record a run; its lease ends, and this node waits for the store", { error });
    for (const [name, attempt] of this.#activeAttempts) {
      attempt.whenAbortable(() => {
        if (this.#activeAttempts.get(name) !== attempt || this.#ownership.isSure()) return;
        this.#abandonAttempts("The lease of the run has ended", [name]);
        this.#wakeup.raise();
      });
    }
  }

  async #runRound(): Promise<void> {
    const { dependencies, host, isStopping } = this.#options;
    const { workflow, pause, system: { clock } } = dependencies;
    const ownership = this.#ownership;
    const replay = this.#replay;
    await this.#applyRecordedEntries();
    this.#wakeup.clear();
    if (this.#isRunRecordStale) {
      this.#isRunRecordStale = false;
      await ownership.refresh();
    }
    if (replay.outcome !== undefined) {
      this.#conclusion ??= await concludeReplay(replay, {
        dependencies,
        runRecord: this.runRecord,
        service: host.service,
      });
    }
    if (this.#isAbandoned) return;
    if (this.runRecord.canceled && replay.undoStartEntry === undefined) {
      const reason = new MuonError("canceled", "The run is canceled", { id: WORKFLOW_ERROR_ID });
      for (const attempt of this.#activeAttempts.values()) attempt.abort(reason);
    }
    const now = Math.floor(clock.wall());
    const decision = decide({
      replay,
      conclusion: this.#conclusion,
      runRecord: this.runRecord,
      size: ownership.size,
      activeAttempts: this.#activeAttempts,
      finishedEntries: this.#finishedEntries,
      callFault: this.#callFault,
      version: workflow.settings.version,
      isStopping: isStopping() || pause.isPaused,
      retention: workflow.settings.retention,
      blocksWhenFull: onFaultOf(dependencies, this.runRecord) === "block",
      now,
    });
    const dependsOnPause = pause.isPaused || decision.childTask !== undefined ||
      Boolean(decision.stepsToBegin?.length);
    if (dependsOnPause && pause.isStale) {
      return void await ownership.retryWhileStoreIsDown((storeCallOptions) => pause.read(storeCallOptions));
    }
    for (const step of decision.stepsToBegin ?? []) if (ownership.isSure()) this.#beginStep(step);
    const hasViewCommit = this.#viewCommit() !== undefined;
    // Commit a view first if the decision has no commit of its own yet, because the caller of an ask may wait for it.
    if (hasViewCommit && (decision.childTask !== undefined || decision.blocksForThrown)) {
      return void await this.#record({}, runRecordAfter(this.runRecord, replay, {}));
    }
    if (decision.childTask?.service !== undefined) return await this.#runRemoteTask(decision.childTask, now);
    if (decision.childTask !== undefined) return await this.#runChildTask(decision.childTask, now);
    if (decision.blocksForThrown) return await this.#blockForThrown(now);
    const mustWriteRecord = hasViewCommit || changesRunRecord(this.runRecord, replay, decision) ||
      ownership.untilRenewal() <= 0 || this.#untilProgressIsDue() <= 0 ||
      (this.#newProgress !== undefined && Boolean(decision.journalEntries?.length));
    const runRecord = decision.recordOnRelease ??
      (mustWriteRecord ? runRecordAfter(this.runRecord, replay, decision) : undefined);
    if (runRecord !== undefined || decision.journalEntries?.length) {
      return void await this.#record(decision, runRecord);
    }
    const delay = Math.min(
      ownership.untilRenewal(),
      (decision.nextDecisionAt ?? Infinity) - now,
      this.#untilProgressIsDue(),
      pause.isPaused ? PAUSE_FLAG_LIFETIME : Infinity,
    );
    await this.#wakeup.wait((raise) => clock.after(Math.max(0, Math.ceil(delay)), raise));
  }

  #viewCommit(): ViewCommit | undefined {
    const run = { id: this.#id, runRecord: this.runRecord, replay: this.#replay };
    return viewCommitOf(this.#options.dependencies.runs, run);
  }

  /** Returns the time until a new progress must be recorded, in ms. */
  #untilProgressIsDue(): number {
    return this.#newProgress === undefined
      ? Infinity
      : this.#progressRecordedAt + PROGRESS_INTERVAL - this.#options.dependencies.system.clock.now();
  }

  #onProgress(json: string): void {
    if (json === (this.#newProgress ?? this.runRecord.progress)) return;
    if (this.#newProgress === undefined) this.#wakeup.raise();
    this.#newProgress = json;
  }

  /**
   * Applies the recorded journal entries to the method. The lease is renewed in between, because on a busy node a long
   * journal takes longer than a lease.
   */
  async #applyRecordedEntries(): Promise<void> {
    for (const [index, journalEntry] of this.#unappliedEntries.entries()) {
      if (this.#isAbandoned) return;
      if (index > 0 && this.#ownership.untilRenewal() <= 0) {
        await this.#ownership.commit({ journalEntries: [], runRecord: this.runRecord });
      }
      await this.#replay.apply(journalEntry, this.#areEntriesNew);
    }
    this.#unappliedEntries = [];
    this.#replayCompletion.resolve();
  }

  async #blockForThrown(now: number): Promise<void> {
    const { dependencies, host: { method } } = this.#options;
    const run = {
      dependencies,
      method,
      id: this.#id,
      runRecord: this.runRecord,
      replay: this.#replay,
      now,
    };
    const journal = await this.#ownership.retryWhileStoreIsDown(() =>
      dependencies.runs.journal(run.id, run.runRecord)
    );
    const { batches, runRecord } = await planRunBlock(run, journal);
    for (const replacedBatch of batches.slice(0, -1)) {
      if (!await this.#ownership.commit({ journalEntries: [], replacedBatch })) return;
    }
    if (!await this.#ownership.commit({ journalEntries: [], replacedBatch: batches.at(-1), runRecord })) {
      return;
    }
    logRunRelease(this.#log, runRecord, this.#replay.outcome);
  }

  #beginStep(step: Step): void {
    const { dependencies, host } = this.#options;
    const attempt = new RunningAttempt({
      dependencies,
      host,
      id: this.#id,
      start: this.#replay.start!,
      onFault: onFaultOf(dependencies, this.runRecord),
      failsOnlyOnDeliberateErrors: requiresDeliberateErrors(dependencies, this.runRecord),
      newKeys: this.runRecord.newKeys,
      resumed: this.runRecord.resumed,
      onProgress: (json) => this.#onProgress(json),
    }, step);
    this.#activeAttempts.set(step.name, attempt);
    // Run the step in a copy of the async context. The copy has the scopes that the method has entered, and scopes that
    // this step enters do not leak into the next step.
    const inOwnContext = host.inScope ?? captureContext(dependencies.system.platform);
    void inOwnContext(() => attempt.run()).then((journalEntry) => {
      if (this.#activeAttempts.get(step.name) !== attempt) return;
      this.#finishedEntries.push(journalEntry);
      this.#wakeup.raise();
    });
  }

  async #runChildTask(childTask: ChildTask, now: number): Promise<void> {
    const { runRecord } = this;
    const { start, undoStartEntry } = this.#replay;
    const parentRun = {
      dependencies: this.#options.dependencies,
      id: this.#id,
      runRecord,
      start: start!,
      isUndoing: undoStartEntry !== undefined,
      now,
    };
    const childTaskResult = await this.#ownership.retryWhileStoreIsDown(async (storeCallOptions) =>
      await performChildTask({ ...parentRun, storeCallOptions }, childTask)
    );
    this.#callFault = childTaskResult.fault;
    if (childTaskResult.fault !== undefined) return;
    const journalEntries = firstCommitBatchOf(childTaskResult.journalEntries);
    const recordWithNotices: RunRecord = {
      ...runRecord,
      notices: childTaskResult.notices ?? runRecord.notices,
      checked: now,
    };
    if (await this.#recordCalls(journalEntries, recordWithNotices, childTaskResult.steps)) {
      childTaskResult.onCommit?.();
    }
  }

  async #runRemoteTask(childTask: ChildTask, now: number): Promise<void> {
    const { dependencies, host } = this.#options;
    const startingEntries = startingEntriesOf(childTask, { id: this.#id, now });
    if (startingEntries.length > 0) {
      if (!await this.#recordCalls(startingEntries, this.runRecord)) return;
      await this.#applyRecordedEntries();
    }
    const { start, undoStartEntry } = this.#replay;
    const calling = performRemoteTask({
      dependencies,
      host,
      id: this.#id,
      start: start!,
      runRecord: this.runRecord,
      isUndoing: undoStartEntry !== undefined,
      signal: (this.#remoteCalls ??= new AbortController()).signal,
      freshCalls: new Set(startingEntries.map(({ name }) => name)),
    }, childTask);
    const { journalEntries, update, fault } = await this.#ownership.renewDuring(calling);
    // After a conflict, repeat only the commit. The notices of other children could otherwise undo each round of calls.
    while (!this.#isAbandoned) {
      if (await this.#recordCalls(firstCommitBatchOf(journalEntries), update(this.runRecord))) break;
    }
    // An operator may have given up these children during the calls.
    this.#callFault = this.runRecord.isForced ? undefined : fault;
  }

  #recordCalls(
    journalEntries: readonly JournalEntry[],
    runRecord: RunRecord,
    extraSteps?: readonly KvStep[],
  ): Promise<boolean> {
    const entries = { journalEntries };
    return this.#record(entries, runRecordAfter(runRecord, this.#replay, entries), extraSteps);
  }

  /** Commits journal entries and a run record. Returns `false` if nothing is recorded, so that the owner must decide again. */
  async #record(
    { journalEntries: decidedEntries = [], receivedSignal }: Decision,
    decidedRecord: RunRecord | undefined,
    extraSteps: readonly KvStep[] = [],
  ): Promise<boolean> {
    const { endNotifier, system: { clock } } = this.#options.dependencies;
    const { batchCount } = this.#ownership.size;
    const journalEntries = [...decidedEntries];
    const viewCommit = decidedRecord && this.#viewCommit();
    const steps = [...extraSteps, ...viewCommit?.steps ?? []];
    if (receivedSignal !== undefined) {
      const received = await this.#readSignal(receivedSignal);
      if (received === undefined) return false;
      journalEntries.push({ ...journalEntries.pop()!, value: received.value });
      steps.push(...received.steps);
    }
    const hadAsks = (this.runRecord.asks ?? this.runRecord.answering) !== undefined;
    const runRecord = decidedRecord && (hadAsks || viewCommit)
      ? {
        ...decidedRecord,
        ...viewCommit?.fields,
        ...receivedSignal && isAsk(receivedSignal) && { answering: receivedSignal.digest },
        asks: liveAsksOf(decidedRecord, clock.wall()),
      }
      : decidedRecord;
    const usageBefore = journalUsageOf(this.#ownership.size);
    const progress = this.#newProgress;
    const recordWithProgress = runRecord && progress !== undefined ? { ...runRecord, progress } : runRecord;
    if (!await this.#ownership.commit({ journalEntries, runRecord: recordWithProgress, steps })) return false;
    if (hadAsks) endNotifier.notifyAsks(this.#id);
    if (recordWithProgress !== runRecord) {
      this.#progressRecordedAt = clock.now();
      if (this.#newProgress === progress) this.#newProgress = undefined;
    }
    this.#unappliedEntries = journalEntries;
    this.#areEntriesNew = true;
    if (journalEntries[0]?.kind === "start") {
      this.#restartBatchPosition = { index: batchCount, revision: this.#ownership.lastRevision };
    }
    // Clear the fault, so that the undos proceed without the child that could not be started.
    if (journalEntries[0]?.kind === "undo") this.#callFault = undefined;
    for (const journalEntry of this.#finishedEntries) {
      if (journalEntries.includes(journalEntry)) this.#activeAttempts.delete(journalEntry.name);
    }
    this.#finishedEntries = this.#finishedEntries.filter((journalEntry) =>
      this.#activeAttempts.has(journalEntry.name)
    );
    if (usageBefore < 0.5 && journalUsageOf(this.#ownership.size) >= 0.5) {
      const { size } = this.#ownership;
      this.#log.warn(
        "the journal of a run has half of its largest size; return flow.restart(…), or start a successor",
        { facts: size.entryCount, entries: size.batchCount, bytes: size.bytes },
      );
    }
    if (runRecord === undefined || runRecord.owner !== undefined) return true;
    logRunRelease(this.#log, runRecord, this.#replay.outcome);
    if (runRecord.ended !== undefined) {
      endNotifier.notifyEnded(this.#id, { state: runRecord.state, value: journalEntries.at(-1)?.value });
    }
    return true;
  }

  /** Reads a signal for the commit that takes it. If its data is missing, an ask is dropped, and a sent signal blocks the run. */
  async #readSignal(signal: UnreadSignal): ReturnType<typeof readReceivedSignal> {
    const { runRecord } = this;
    const run = { id: this.#id, runRecord, batchCount: this.#ownership.size.batchCount, signal };
    const received = await this.#ownership.retryWhileStoreIsDown((storeCallOptions) =>
      readReceivedSignal(this.#options.dependencies, run, storeCallOptions)
    );
    if (received !== undefined) return received;
    if (isAsk(signal)) {
      await this.#record({}, {
        ...runRecord,
        asks: runRecord.asks!.filter((ask) => ask !== signal),
      });
    } else this.#replay.mismatchReason = `The data of the signal "${signal.signal}" is missing in the store`;
    return undefined;
  }

  /** Abandons running attempts. Their results are not recorded, so their steps run again without losing an attempt. */
  #abandonAttempts(reason: string, names: Iterable<string> = this.#activeAttempts.keys()): void {
    const finishedNames = new Set(this.#finishedEntries.map(({ name }) => name));
    for (const name of names) {
      if (finishedNames.has(name)) continue;
      const attempt = this.#activeAttempts.get(name)!;
      this.#activeAttempts.delete(name);
      attempt.abandon(new MuonError("canceled", reason, { id: WORKFLOW_ERROR_ID }));
    }
  }

  /**
   * Blocks a run whose method has continued outside a replay. The run may be parked already: while a wait is open, a
   * method that awaits a timer looks like a waiting method.
   */
  async #blockForLateBug(reason: string): Promise<void> {
    if (this.#replay.undoStartEntry !== undefined) {
      return this.#log.error(
        "a run that undoes cannot use flow; an undo that does so waits until its timeout",
        { reason },
      );
    }
    // Abandon the running attempts, because a step that uses `flow` would otherwise wait until its timeout.
    this.#abandonAttempts(reason);
    this.#wakeup.raise();
    await this.#releaseCompletion.promise;
    if (this.runRecord.state !== "waiting") return;
    const runRecord = blockedRunRecord(
      this.runRecord,
      reason,
      this.#options.dependencies.system.clock.wall(),
    );
    await this.#record({}, runRecord).catch((error) =>
      this.#log.error("a run cannot go on", { reason, error })
    );
  }
}
