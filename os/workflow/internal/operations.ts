/**
 * The operations that callers perform on a run. Any node can serve them, because each operation writes the run record
 * only if its revision is unchanged.
 *
 * @module
 */

import { type Context, type ValueKey, valueKey, Values } from "../../../runtime/base/model/context.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { isUnavailable } from "../../store/kv.ts";
import { locateRun, readStarterAccount } from "./accounts.ts";
import type { RunResult } from "../client.ts";
import type { RunStatus, RunUpdate } from "../flow.ts";
import type { WorkflowOperation } from "../options.ts";
import type { ServedCall } from "../endpoints.ts";
import { MAY_READ_VIEW } from "../names.ts";
import { askRun } from "./ask.ts";
import type { EngineDependencies } from "./dependencies.ts";
import { serveParent } from "../remote/child_operations.ts";
import type { ChildNotice, NoticeResponse, ParentOperation, ParentRequest } from "../remote/messages.ts";
import { NoticeBatches } from "../remote/notice_batches.ts";
import { decode } from "../replay/journal_entries.ts";
import { waitForRunResult } from "./result.ts";
import { withNewKey } from "../retry/new_key.ts";
import { checkResumeHelps, isResumable, type RunToResume } from "../retry/resume.ts";
import { retryRun } from "../retry/retry.ts";
import type { WorkflowWorker } from "../run/worker.ts";
import { RunUpdater, tooLateError } from "./run_updates.ts";
import { type SendRequest, sendSignal } from "./signals.ts";
import { RunStarter, type StartRequest } from "./start.ts";
import { deleteRun } from "../store/deletion.ts";
import {
  dueContactsOf,
  endedRunRecord,
  resumptionOf,
  type RunRecord,
  statusOf,
  wokenRunRecord,
} from "../store/run_record.ts";
import { parentNotificationSteps, withRemoteNotices } from "../store/notices.ts";
import { publicId } from "../store/run_id.ts";
import { checkMayBeDeleted } from "../store/undone_runs.ts";
import type { WorkflowStoreCall } from "../store/run_store.ts";
import { readView } from "../store/views.ts";
import { watchRun } from "./watch.ts";

/** A request that identifies a run. */
export interface RunRequest {
  /** The id under which the run is stored. */
  readonly id: string;
}

/** In the call of `status` that an ask makes: the view of the ask's moment, which replaces the latest one. */
const ASKED_VIEW: ValueKey<Uint8Array | undefined> = valueKey("view of an ask", undefined);

/** The operations of one workflow. Their errors have the service's `id`, so that callers outside of the mesh see their texts. */
export class WorkflowOperations {
  readonly #dependencies: EngineDependencies;
  readonly #worker: WorkflowWorker;
  readonly #starter: RunStarter;
  readonly #updater: RunUpdater;
  readonly #noticeBatches = new NoticeBatches();

  constructor(dependencies: EngineDependencies, worker: WorkflowWorker) {
    this.#dependencies = dependencies;
    this.#worker = worker;
    this.#updater = new RunUpdater(dependencies, worker);
    this.#starter = new RunStarter(dependencies, worker);
  }

  /**
   * Serves a call to one of the workflow's endpoints. The request has the caller's id of the run, which is translated
   * to the stored id here.
   */
  async serve(operation: WorkflowOperation, request: SendRequest, call: ServedCall): Promise<unknown> {
    const { ctx } = call;
    if ("parent" in request) {
      const engine = { dependencies: this.#dependencies, operations: this, starter: this.#starter };
      const parentCall = { operation: operation as ParentOperation, request: request as ParentRequest };
      return await serveParent(engine, parentCall, ctx);
    }
    if (operation === "start") return await this.start(request, ctx);
    const { id } = await locateRun(this.#dependencies, request.id, ctx);
    if (operation === "send") return await sendSignal(this.#updater, { ...request, id }, ctx);
    if (operation !== "ask") return await this[operation]({ id }, ctx);
    return await this.#viewForCaller(await askRun(this.#updater, { ...request, id }, ctx), request, call);
  }

  /**
   * Returns the view as `status` would give it to the caller of an ask, or `undefined` if that caller may not call
   * `status`. The ask succeeds in both cases, because its signal has been taken.
   */
  async #viewForCaller(
    view: Uint8Array | undefined,
    { id }: RunRequest,
    { ctx, callStatus }: ServedCall,
  ): Promise<unknown> {
    const mayBeOutside = this.#dependencies.workflow.settings.expose.includes("ask");
    if (view === undefined || (mayBeOutside && !ctx.metadata.has(MAY_READ_VIEW))) return undefined;
    const values = new Values();
    values.set(ASKED_VIEW, view);
    try {
      return (await callStatus({ input: { id }, values }) as RunStatus | undefined)?.view;
    } catch (error) {
      // Pass an outage on, because the caller would take a missing view for a refusal. A repeat of the ask is safe.
      if (isUnavailable(error)) throw error;
      return undefined;
    }
  }

  /** Stores a new run. */
  start(request: StartRequest, ctx: Context): Promise<void> {
    return this.#starter.start(request, ctx);
  }

  /** For guards: returns the account that started the run which a request refers to. */
  async starterOf(request: RunRequest, ctx: Context): Promise<string | undefined> {
    const { runs } = this.#dependencies;
    const { id, subject } = await locateRun(this.#dependencies, request.id, ctx);
    const storedRun = await runs.readForGuard(id, ctx);
    return storedRun && (subject ?? await readStarterAccount(runs, storedRun, ctx));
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
      const updatedRun = await this.#updater.update(id, call, (storedRecord, now) => {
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
    const updatedRun = await this.#updater.update(id, call, async (runRecord, now) => {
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
    const updatedRun = await this.#updater.update(id, call, async (storedRecord, now) => {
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
  async status({ id }: RunRequest, ctx: Context): Promise<RunStatus> {
    const { runs } = this.#dependencies;
    const storedRun = await runs.getExisting(id, ctx);
    const view = ctx.values.get(ASKED_VIEW) ?? await readView(runs, storedRun, ctx);
    const openTasks = this.#worker.slots?.executionOf(storedRun)?.openTasks() ?? storedRun.runRecord.open;
    const reason = this.#dependencies.workflow.settings.expose.includes("status")
      ? undefined
      : storedRun.runRecord.reason;
    return {
      ...statusOf({ ...storedRun, runRecord: { ...storedRun.runRecord, open: openTasks, reason } }),
      ...view && { view: decode(view) },
    };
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
    const markedRun = await this.#updater.update(id, call, async (runRecord, now) => {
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
}
