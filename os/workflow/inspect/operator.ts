/**
 * Serves the requests of operators. The caller must already have authorized the operator, because the workflow's own
 * interceptors do not run.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { traceIdOf, TRACEPARENT } from "../../../runtime/base/model/trace.ts";
import {
  CHILD_ENDED,
  type ExportedJournal,
  REREAD,
  type WorkflowInspector,
} from "../../../runtime/server/workflows.ts";
import { toBase64 } from "../../../runtime/base/util/bytes.ts";
import { readStarterAccount } from "../internal/accounts.ts";
import type { Engine } from "../internal/engine.ts";
import { exportJournal } from "../replay/exported.ts";
import { type JournalEntry, WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import { stepAwaitingOperator } from "../retry/new_key.ts";

import type { PauseState } from "../store/pause_flag.ts";
import { readView } from "../store/views.ts";
import {
  isQueued,
  MAX_LISTED_OPEN_TASKS,
  owesNotice,
  type RunRecord,
  statusOf,
} from "../store/run_record.ts";
import { isAccountScopedId, publicId } from "../store/run_id.ts";
import { accountFieldsOf, resolveStoredRunId } from "./addressing.ts";
import { changeRuns, selectRuns } from "./bulk.ts";
import { FailedRunIndex } from "./failed_index.ts";
import { backlogOf, listRetryingRuns, listRuns, workflowSummaryOf } from "./listing.ts";
import {
  BULK_ACTIONS,
  type BulkAction,
  FORCED_ACTIONS,
  type OperatorRequest,
  type RunChangeResponse,
  type RunDetails,
} from "./messages.ts";
import { findOrphanedWorkflows } from "./orphans.ts";
import { invalidRequestError, parseChildNotice, parseOperatorRequest } from "./request.ts";
import { timeLineOf, withClosedPauses } from "./time_line.ts";

/** The maximum number of tasks on a run's timeline, in addition to the tasks that are open. */
const MAX_TIMELINE_TASKS = 200;
/**
 * The size of one message of an exported journal. A message is full after this many journal entries or bytes
 * of values.
 */
const EXPORT_MESSAGE_LIMITS = { entryCount: 100, bytes: 128 * 1_024 } as const;

/**
 * The index of failed runs of each engine. It is cached here because its search continues over several requests, and
 * each request gets a new inspector.
 */
const failedIndexes = new WeakMap<Engine, FailedRunIndex>();

/** Returns the inspector of a workflow. */
export function inspectorOf(engine: Engine): WorkflowInspector {
  const failedIndex = failedIndexes.get(engine) ??
    new FailedRunIndex(engine.dependencies, engine.worker.index);
  failedIndexes.set(engine, failedIndex);
  return {
    ended: engine.dependencies.endNotifier.counts,
    backlog: () => backlogOf(engine.dependencies),
    respond: (request) => respond(engine, failedIndex, request),
  };
}

/**
 * Yields the messages of the response to a request.
 *
 * @throws {MuonError} `invalid_argument` if the request is not a valid `OperatorRequest`, or the error of the action.
 */
async function* respond(
  engine: Engine,
  failedIndex: FailedRunIndex,
  request: unknown,
): AsyncIterable<unknown> {
  const { dependencies } = engine;
  if (Object(request).action === REREAD) {
    return void engine.worker.slots?.notifyRecordChanged(Object(request).id);
  }
  if (Object(request).action === CHILD_ENDED) {
    const call = { service: dependencies.workflow.service, remaining: () => Infinity };
    return yield await engine.operations.takeNotice(parseChildNotice(request), call);
  }
  const { action, id, exact, runs, noEffect, force, for: selectedFor, served = [], ...filter } =
    parseOperatorRequest(request);
  if (noEffect && action !== "resume") throw invalidRequestError("Only resume takes noEffect");
  if (force && !FORCED_ACTIONS.includes(selectedFor ?? action)) {
    throw invalidRequestError("Only cancel and delete take force");
  }
  if (filter.latest && action !== "list") throw invalidRequestError("Only list takes latest");
  if (runs !== undefined) {
    const bulkAction = BULK_ACTIONS.find((name) => name === action);
    if (bulkAction === undefined || id !== undefined) {
      throw invalidRequestError(`Only ${BULK_ACTIONS.join(", ")} take runs, and then no id`);
    }
    yield await changeRuns(engine, bulkAction, { ...filter, runs, noEffect, force });
  } else if (action === "summary") yield await workflowSummaryOf(engine, filter.limit);
  else if (action === "list") yield await listRuns(engine, filter, failedIndex);
  else if (action === "index") yield { isComplete: await failedIndex.search() };
  else if (action === "failures") yield await failedIndex.page(filter);
  else if (action === "orphans") yield { orphans: await findOrphanedWorkflows(dependencies, served) };
  else if (action === "retried") yield { runs: await listRetryingRuns(engine) };
  else if (action === "pause" || action === "unpause") {
    // Refuse an id or a filter, because the operator would then expect that the other runs go on.
    if (id !== undefined || Object.values(filter).some((value) => value !== undefined)) {
      throw invalidRequestError(`The action ${action} is for a whole workflow, and takes no id or filter`);
    }
    yield await changePause(engine, action === "pause");
  } else if (action === "select") {
    if (selectedFor === undefined) {
      throw invalidRequestError(`The action select needs for: ${BULK_ACTIONS.join(", ")}`);
    }
    yield await selectRuns(engine, selectedFor, { ...filter, force });
  } else if (id === undefined) throw invalidRequestError(`The action ${action} needs the id of a run`);
  else {
    const runId = exact && filter.account === undefined
      ? id
      : await resolveStoredRunId(dependencies.runs, id, filter.account);
    if (action === "show") yield await detailsOf(engine, runId);
    else if (action === "export") yield* exportJournalInChunks(engine, runId);
    else yield await changeRun(engine, action, { id: runId, force, noEffect });
  }
}

async function changePause(
  { dependencies: { pause, log }, worker }: Engine,
  isPaused: boolean,
): Promise<PauseState> {
  const state = await pause.set(isPaused);
  log.info(`an operator has ${isPaused ? "paused" : "resumed"} the workflow`);
  worker.expectDueRun(state.since);
  return state;
}

async function changeRun(
  { dependencies: { log, pause, workflow: { service } }, operations }: Engine,
  action: BulkAction,
  run: Pick<OperatorRequest, "force" | "noEffect"> & { readonly id: string },
): Promise<RunChangeResponse> {
  const { id, noEffect } = run;
  // Read the pause first, so that a failed read does not hide a change that has been made.
  const pauseField = action === "delete" ? {} : pauseFieldOf(await pause.read());
  await operations[action === "resume" ? "resumeAsOperator" : action](run, {
    service,
    remaining: () => Infinity,
  });
  log.info("an operator has changed a run", { run: id, action: noEffect ? "resumeWithNewKey" : action });
  return { id: publicId(id), ...pauseField };
}

function pauseFieldOf({ isPaused, since }: PauseState): Pick<RunDetails, "pausedAt"> {
  return isPaused ? { pausedAt: since } : {};
}

async function detailsOf(
  { dependencies: { runs, pause, system }, worker }: Engine,
  id: string,
): Promise<RunDetails> {
  const storedRun = await runs.getExisting(id);
  const { runRecord } = storedRun;
  const openTasksInMemory = worker.slots?.executionOf(storedRun)?.openTasks();
  const openTasks = openTasksInMemory ?? runRecord.open ?? [];
  const { journalEntries, damage } = await runs.journal(id, runRecord);
  const [start] = journalEntries;
  // The list of open tasks is reliable only if this node executes the run, or the run is waiting. In other states, the
  // list in the run record may be older than the journal.
  const isOpenListComplete = (openTasksInMemory !== undefined || runRecord.state === "waiting") &&
    openTasks.length < MAX_LISTED_OPEN_TASKS;
  const timeLine = timeLineOf(journalEntries, openTasks, { isIdle: runRecord.owner === undefined });
  const allTasks = isOpenListComplete ? withClosedPauses(timeLine, openTasks) : timeLine;
  const openNames = new Set(openTasks.map(({ name }) => name));
  const tasks = allTasks.filter(({ name }, index) =>
    index >= allTasks.length - MAX_TIMELINE_TASKS || openNames.has(name)
  ).map((task) =>
    runRecord.state === "blocked" && task.outcome === "open" && task.failures > 0
      ? { ...task, blockedAt: task.failedAt.at(-1) }
      : task
  );
  return {
    ...statusOf({
      ...storedRun,
      runRecord: { ...runRecord, open: openTasks, reason: runRecord.reason ?? damage },
    }),
    ...accountFieldsOf({ id, runRecord: { account: await readStarterAccount(runs, storedRun) } }),
    now: Math.floor(system.clock.wall()),
    ...isQueued(runRecord, system.clock.wall()) && { queued: true },
    ...runRecord.ended === undefined && pauseFieldOf(await pause.read()),
    canceled: runRecord.canceled === true,
    due: runRecord.owner === undefined && !owesNotice(runRecord) ? runRecord.due : undefined,
    ...stepAwaitingOperator(runRecord, journalEntries) && { takesNoEffect: true },
    ...runRecord.hasUndone && { hasUndone: true },
    ...runRecord.hasFailedRemoteChild && { hasFailedRemoteChild: true },
    parent: parentOf(runRecord),
    trace: start?.kind === "start" ? traceIdOf(new Map(start.metadata).get(TRACEPARENT)) : undefined,
    tasks,
    omitted: allTasks.length - tasks.length,
  };
}

function parentOf({ parent, remoteParent, account }: RunRecord): RunDetails["parent"] {
  const run = remoteParent ?? (parent && { ...parent, service: undefined, account });
  return run && {
    ...run.service !== undefined && { service: run.service },
    workflow: run.workflow,
    id: publicId(run.id),
    ...isAccountScopedId(run.id) && { account: run.account },
  };
}

async function* exportJournalInChunks(
  { dependencies: { runs, workflow } }: Engine,
  id: string,
): AsyncIterable<ExportedJournal> {
  const { runRecord } = await runs.getExisting(id);
  const { version, begun } = runRecord;
  const { journalEntries, damage } = await runs.journal(id, runRecord);
  // Refuse to export a damaged journal. A replay of only its first entries would pass, and prove nothing.
  if (damage !== undefined) throw new MuonError("data_loss", damage, { id: WORKFLOW_ERROR_ID });
  const run = {
    service: workflow.service,
    workflow: workflow.member,
    id: publicId(id),
    version,
    begun,
  };
  const view = await readView(runs, { id, runRecord });
  // Only the first message has the view.
  if (view !== undefined) yield exportJournal({ ...run, view: toBase64(view) }, []);
  let chunk: JournalEntry[] = [];
  let bytes = 0;
  for (const journalEntry of journalEntries) {
    if (chunk.length === EXPORT_MESSAGE_LIMITS.entryCount || bytes >= EXPORT_MESSAGE_LIMITS.bytes) {
      yield exportJournal(run, chunk);
      chunk = [];
      bytes = 0;
    }
    chunk.push(journalEntry);
    bytes += journalEntry.value?.length ?? 0;
  }
  yield exportJournal(run, chunk);
}
