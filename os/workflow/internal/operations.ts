/**
 * The operations that callers perform on a run. Any node can serve them, because each operation writes the run record
 * only if its revision is unchanged.
 *
 * @module
 */

import { ACCOUNT } from "../../../runtime/events/credentials.ts";
import type { Context } from "../../../runtime/base/model/context.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import {
  IDEMPOTENCY_KEY,
  IDEMPOTENCY_KEY_RULE,
  isIdempotencyKey,
} from "../../../runtime/base/model/idempotency.ts";
import { validate } from "../../../runtime/base/schema/schema.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import { CONFLICT } from "../../kv/key_mutexes.ts";
import { digest } from "../../responses/digest.ts";
import type { KvStep } from "../../store/kv.ts";
import { locateRun, readStarterAccount } from "./accounts.ts";
import type { RunResult } from "../client.ts";
import type { RunStatus, RunUpdate } from "../flow.ts";
import type { WorkflowOperation } from "../options.ts";
import { type EngineDependencies, wakeParent } from "./dependencies.ts";
import { serveParent } from "../remote/child_operations.ts";
import type { ChildNotice, NoticeResponse, ParentOperation, ParentRequest } from "../remote/messages.ts";
import { NoticeBatches } from "../remote/notice_batches.ts";
import { decode, encode, encodeValue } from "../replay/journal_entries.ts";
import { waitForRunResult } from "./result.ts";
import { withNewKey } from "../retry/new_key.ts";
import { checkResumeHelps, isResumable, type RunToResume } from "../retry/resume.ts";
import { retryRun } from "../retry/retry.ts";
import type { WorkflowWorker } from "../run/worker.ts";
import { RunStarter, type StartRequest } from "./start.ts";
import { deleteRun } from "../store/deletion.ts";
import {
  dueContactsOf,
  endedRunRecord,
  isWaitingToBegin,
  resumptionOf,
  type RunRecord,
  statusOf,
  type StoredRunRecord,
  type StoredSignal,
  wokenRunRecord,
} from "../store/run_record.ts";
import { parentNotificationSteps, withRemoteNotices } from "../store/notices.ts";
import { publicId } from "../store/run_id.ts";
import { checkMayBeDeleted } from "../store/undone_runs.ts";
import type { WorkflowStoreCall } from "../store/run_store.ts";
import { watchRun } from "./watch.ts";

/** A request that identifies a run. */
export interface RunRequest {
  /** The id under which the run is stored. */
  readonly id: string;
}

/** The input of the operation `send`. */
export interface SendRequest extends RunRequest {
  /** The name of one of the workflow's signals. */
  readonly signal: string;
  /** The signal's data, not validated yet. */
  readonly data?: unknown;
}

/** A new run record, and further steps to commit with it. */
interface RunChange {
  readonly runRecord: RunRecord;
  readonly steps?: readonly KvStep[];
}

/**
 * The maximum number of unread signals of a run. The first signal of each name is accepted even then, because the run
 * may be waiting for exactly that signal.
 */
const MAX_UNREAD_SIGNALS = 1_000;

/** The operations of one workflow. Their errors have the service's `id`, so that callers outside of the mesh see their texts. */
export class WorkflowOperations {
  readonly #dependencies: EngineDependencies;
  readonly #worker: WorkflowWorker;
  readonly #starter: RunStarter;
  readonly #noticeBatches = new NoticeBatches();

  constructor(dependencies: EngineDependencies, worker: WorkflowWorker) {
    this.#dependencies = dependencies;
    this.#worker = worker;
    this.#starter = new RunStarter(dependencies, worker);
  }

  /**
   * Serves a call to one of the workflow's endpoints. The request has the caller's id of the run, which is translated
   * to the stored id here.
   */
  async serve(operation: WorkflowOperation, request: SendRequest, ctx: Context): Promise<unknown> {
    if ("parent" in request) {
      const engine = { dependencies: this.#dependencies, operations: this, starter: this.#starter };
      const call = { operation: operation as ParentOperation, request: request as ParentRequest };
      return await serveParent(engine, call, ctx);
    }
    if (operation === "start") return await this.start(request, ctx);
    const { id } = await locateRun(this.#dependencies, request.id, ctx);
    return await this[operation]({ ...request, id }, ctx);
  }

  /** Stores a new run. */
  start(request: StartRequest, ctx: Context): Promise<void> {
    return this.#starter.start(request, ctx);
  }

  /** For guards: returns the account that started the run which a request refers to. */
  async starterOf(request: RunRequest, ctx: Context): Promise<string | undefined> {
    const { runs } = this.#dependencies;
    const { id, subject } = await locateRun(this.#dependencies, request.id, ctx);
    const storedRun = await runs.read(id, ctx);
    return storedRun === undefined || storedRun.runRecord.deleting
      ? undefined
      : subject ?? await readStarterAccount(runs, storedRun, ctx);
  }

  /** Stores a signal, and wakes the run if it is waiting. */
  async send({ id, signal, data }: SendRequest, ctx: Context): Promise<void> {
    const { workflow: { settings }, runs, system: { entropy } } = this.#dependencies;
    const label = `data of the signal ${signal}`;
    const value = encodeValue(await validate(settings.signals[signal]!, data, label), label);
    const sentSignal: StoredSignal = { value, digest: digest(data).slice(0, 32) };
    const idempotencyKey = ctx.metadata.get(IDEMPOTENCY_KEY) ?? uuid(entropy);
    if (!isIdempotencyKey(idempotencyKey)) {
      throw ownError("invalid_argument", `An idempotency key must have ${IDEMPOTENCY_KEY_RULE}`);
    }
    const signalDigest = digest(ctx.values.get(ACCOUNT)?.id, signal, idempotencyKey).slice(0, 32);
    const key = runs.keys.under("in", id) + signalDigest;
    await this.#updateRunRecord(id, ctx, async (runRecord, now) => {
      const existingSignal = await runs.get(key, ctx);
      if (existingSignal !== undefined) {
        if (decode<StoredSignal>(existingSignal.value).digest === sentSignal.digest) return undefined;
        throw ownError(
          "invalid_argument",
          `The signal ${signal} was sent with this idempotency key and other data`,
        );
      }
      if (runRecord.ended !== undefined || runRecord.canceled || runRecord.state === "undoing") {
        throw tooLateError(id, runRecord, "takes no signal");
      }
      if (
        runRecord.inbox.length >= MAX_UNREAD_SIGNALS &&
        runRecord.inbox.some((unread) => unread.signal === signal)
      ) {
        throw new MuonError(
          "resource_exhausted",
          `The run "${publicId(id)}" has ${MAX_UNREAD_SIGNALS} signals that it has not read`,
        );
      }
      const inbox = [...runRecord.inbox, { signal, digest: signalDigest, time: now }];
      // Do not wake a run that is waiting for its limit to admit it.
      const shouldWake = runRecord.state === "waiting" && !isWaitingToBegin(runRecord);
      return {
        runRecord: { ...shouldWake ? wokenRunRecord(runRecord, now) : runRecord, inbox },
        steps: [{
          key,
          value: encode({ ...sentSignal, restarts: runRecord.restarts ?? 0 }),
          revision: 0,
        }],
      };
    });
  }

  /**
   * Stores the notice of a child in another service, and wakes the run. Returns whether the run has yet to record the
   * child's result.
   */
  async takeNotice({ id, call: tag, ended }: ChildNotice, call: WorkflowStoreCall): Promise<NoticeResponse> {
    const { runs, owners } = this.#dependencies;
    if (ended === undefined) {
      const { notices = [] } = (await runs.read(id, call))?.runRecord ?? {};
      return { isAwaited: notices.some((notice) => notice.call === tag) };
    }
    return await this.#noticeBatches.add(id, { call: tag, time: ended }, async (takeNotices) => {
      const updatedRun = await this.#updateRunRecord(id, call, (storedRecord, now) => {
        const runRecord = withRemoteNotices(storedRecord, takeNotices(), now);
        return runRecord && { runRecord };
      }).catch((error): undefined => {
        if (MuonError.from(error).status !== "not_found") throw error;
      });
      if (updatedRun !== undefined) void owners.notify(updatedRun);
      return { isAwaited: updatedRun !== undefined };
    });
  }

  /**
   * Marks a run as canceled. A run that has not begun has nothing to undo, and ends at once. With `force`, which only
   * operators can pass, the run gives up the children in other services that it cannot reach.
   */
  async cancel(
    { id, byParent, force }: RunRequest & Pick<RunRecord, "byParent"> & {
      readonly force?: boolean | undefined;
    },
    call: WorkflowStoreCall,
  ): Promise<void> {
    const { workflow: { settings: { retention } }, runs, limiters, endNotifier, owners } = this.#dependencies;
    const updatedRun = await this.#updateRunRecord(id, call, async (runRecord, now) => {
      if (runRecord.canceled && (!force || runRecord.ended !== undefined)) return undefined;
      if (runRecord.ended !== undefined) throw tooLateError(id, runRecord, "cannot be canceled");
      // Do not wake a retried run that is waiting for its limit, because its undos also need a permit of the limit.
      if (!runRecord.unclaimed) {
        return {
          runRecord: {
            ...runRecord.requeued ? runRecord : wokenRunRecord(runRecord, now),
            canceled: true,
            byParent: runRecord.canceled ? runRecord.byParent : byParent,
            ...force && { isForced: true, contacts: dueContactsOf(runRecord) },
          },
        };
      }
      const endedRecord = endedRunRecord(runRecord, {
        state: "canceled",
        ended: now,
        lastEntry: 1,
        retention,
      });
      return {
        runRecord: { ...endedRecord, canceled: true, byParent },
        steps: [
          runs.appending(id, 1, [{ kind: "end", time: now }]),
          ...await limiters.prepareExit(runRecord),
          ...await parentNotificationSteps(runs, endedRecord, call),
        ],
      };
    });
    if (updatedRun?.runRecord.ended !== undefined) endNotifier.notifyEnded(id, { state: "canceled" });
    else if (updatedRun !== undefined) void owners.notify(updatedRun);
  }

  /**
   * Makes a blocked run due now, and gives each step that waits in its back-off an attempt now. It does nothing to
   * other runs, so that a program may repeat the call.
   */
  async resume({ id }: RunRequest, call: WorkflowStoreCall): Promise<void> {
    await this.#resume(id, call, (run) => {
      if (run.runRecord.ended !== undefined) throw tooLateError(id, run.runRecord, "cannot be resumed");
      return isResumable(run) ? run.runRecord : undefined;
    });
  }

  /**
   * For operators: like {@link WorkflowOperations.resume}, but refuses if that would not help. `noEffect` declares that
   * the step which waits for an operator has not taken effect, and gives that step a new key.
   */
  async resumeAsOperator(
    { id, noEffect }: RunRequest & { readonly noEffect?: boolean | undefined },
    call: WorkflowStoreCall,
  ): Promise<void> {
    await this.#resume(id, call, async (run) => {
      const runRecord = noEffect ? withNewKey(run, run.journal.journalEntries) : run.runRecord;
      await checkResumeHelps(run, { dependencies: this.#dependencies, code: this.#worker.code });
      return runRecord;
    });
  }

  /** @param prepare Returns the run record to resume, or `undefined` to change nothing. */
  async #resume(
    id: string,
    call: WorkflowStoreCall,
    prepare: (run: RunToResume) => RunRecord | undefined | Promise<RunRecord>,
  ): Promise<void> {
    const { runs, owners } = this.#dependencies;
    const updatedRun = await this.#updateRunRecord(id, call, async (storedRecord, now) => {
      const journal = await runs.journal(id, storedRecord);
      const runRecord = await prepare({ id, runRecord: storedRecord, journal, now });
      if (runRecord === undefined) return undefined;
      const resumed = resumptionOf(journal.journalEntries, now);
      return {
        runRecord: {
          ...wokenRunRecord(runRecord, now),
          blocks: undefined,
          resumed,
          contacts: dueContactsOf(runRecord),
        },
      };
    });
    if (updatedRun !== undefined) void owners.notify(updatedRun);
  }

  /** For operators: continues a failed run, if it has undone nothing. */
  async retry({ id }: RunRequest, call: WorkflowStoreCall): Promise<void> {
    await retryRun({ dependencies: this.#dependencies, worker: this.#worker }, id, call);
  }

  /**
   * Returns the status of a run. The reason is left out if `status` is exposed, because it may quote any error of a
   * step, which callers outside the mesh must not see.
   */
  async status({ id }: RunRequest, call: WorkflowStoreCall): Promise<RunStatus> {
    const storedRun = await this.#dependencies.runs.getExisting(id, call);
    const openTasks = this.#worker.slots?.executionOf(storedRun)?.openTasks() ?? storedRun.runRecord.open;
    const reason = this.#dependencies.workflow.settings.expose.includes("status")
      ? undefined
      : storedRun.runRecord.reason;
    return statusOf({ ...storedRun, runRecord: { ...storedRun.runRecord, open: openTasks, reason } });
  }

  /** Waits for the end of a run, for as long as one call may last. */
  result({ id }: RunRequest, ctx: Context): Promise<RunResult> {
    return waitForRunResult(this.#dependencies, {
      id,
      isOnThisNode: (storedRun) => this.#worker.slots?.executionOf(storedRun) !== undefined,
    }, ctx);
  }

  /** Streams the state of a run up to its end. */
  watch({ id }: RunRequest, ctx: Context): AsyncIterable<RunUpdate> {
    return watchRun(this.#dependencies, id, ctx);
  }

  /**
   * For operators: deletes a run that has ended, or a blocked run without undoing its steps. A run that has undone a step
   * needs `force`.
   */
  async delete(
    { id, force }: RunRequest & { readonly force?: boolean | undefined },
    call: WorkflowStoreCall,
  ): Promise<void> {
    const { runs, limiters } = this.#dependencies;
    const markedRun = await this.#updateRunRecord(id, call, async (runRecord, now) => {
      if (runRecord.ended === undefined && (runRecord.state !== "blocked" || runRecord.owner !== undefined)) {
        throw ownError(
          "failed_precondition",
          `The run "${publicId(id)}" has not ended and is not blocked: cancel it first`,
        );
      }
      if (!force) await checkMayBeDeleted(runs, { id, runRecord }, now);
      const endedRecord = endedRunRecord(runRecord, {
        state: "canceled",
        ended: now,
        lastEntry: 0,
        retention: 0,
      });
      const steps = [
        ...await limiters.prepareExit(runRecord),
        ...await parentNotificationSteps(runs, endedRecord, call),
      ];
      return { runRecord: { ...endedRecord, deleting: true }, steps };
    });
    await deleteRun(runs, markedRun!);
  }

  /** Changes a run record, and retries after a conflict. `decide` returns `undefined` if there is nothing to change. */
  #updateRunRecord(
    id: string,
    call: WorkflowStoreCall,
    decide: (runRecord: RunRecord, now: number) => RunChange | undefined | Promise<RunChange | undefined>,
  ): Promise<StoredRunRecord | undefined> {
    const { runs, system: { clock } } = this.#dependencies;
    return runs.store.keyMutexes.run(runs.keys.of("run", id), async () => {
      const storedRun = await runs.getExisting(id, call);
      const update = await decide(storedRun.runRecord, Math.floor(clock.wall()));
      if (update === undefined) return undefined;
      const revision = await runs.commit(
        [...runs.replacing(storedRun, update.runRecord), ...update.steps ?? []],
        call,
      );
      if (revision === undefined) return CONFLICT;
      const updatedRun = { id, runRecord: update.runRecord, revision };
      if (update.runRecord.ended !== undefined) wakeParent(this.#dependencies, updatedRun);
      else if (!this.#worker.slots?.wake(updatedRun)) this.#worker.expectDueRun(update.runRecord.due);
      return updatedRun;
    });
  }
}

function tooLateError(id: string, { canceled, state }: RunRecord, consequence: string): MuonError {
  const stateText = canceled ? "is canceled" : state === "done" ? "is done" : "has failed";
  const detail = `The run "${publicId(id)}" ${stateText}, so it ${consequence}`;
  return ownError("failed_precondition", detail, { reason: "run_ended" });
}
