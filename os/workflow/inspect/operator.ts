/**
 * Serves the requests of operators. The caller has checked who asks: the workflow's own interceptors do not run.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import { traceIdOf, TRACEPARENT } from "../../../runtime/model/trace.ts";
import { type ExportedJournal, REREAD, type WorkflowInspector } from "../../../runtime/model/workflow.ts";
import { accountIn } from "../accounts.ts";
import type { Engine } from "../engine.ts";
import { exportJournal } from "../replay/exported.ts";
import { ERROR_ID, type Fact } from "../replay/facts.ts";
import { MOST_LISTED } from "../run/heads.ts";
import { statusOf } from "../store/head.ts";
import { isOwned, publicId } from "../store/run_id.ts";
import { accountOf, storedIdOf } from "./addressing.ts";
import { changeRuns, selectRuns } from "./bulk.ts";
import { NOT_AGAIN, warningOfDeletion } from "./deletion_warning.ts";
import { FailedIndex } from "./failed_index.ts";
import { backlogOf, listRuns, retriedRuns, summaryOf } from "./listing.ts";
import { BULK_ACTIONS, type BulkAction, type Changed, type RunDetails } from "./messages.ts";
import { orphansOf } from "./orphans.ts";
import { requestOf, wrongRequest } from "./request.ts";
import { timeLineOf, withClosedPauses } from "./time_line.ts";

/** The most tasks of a time line, besides those that the head lists as open. */
const MOST_TASKS = 200;
/** A message takes no further fact after this many facts or bytes of values. */
const MESSAGE = { facts: 100, bytes: 128 * 1_024 } as const;

/** The search for failed runs goes on over several requests, and each request gets a new inspector. */
const indexes = new WeakMap<Engine, FailedIndex>();

/** Returns the inspector of a workflow. */
export function inspectorOf(engine: Engine): WorkflowInspector {
  const failed = indexes.get(engine) ?? new FailedIndex(engine.parts, engine.worker.index);
  indexes.set(engine, failed);
  return {
    ended: engine.parts.endings.counts,
    backlog: () => backlogOf(engine.parts),
    respond: (request) => respond(engine, failed, request),
  };
}

/**
 * Yields the messages of the response to a request.
 *
 * @throws {MuonError} `invalid_argument`, if it is no `OperatorRequest`, or the error of the action.
 */
async function* respond(engine: Engine, failed: FailedIndex, request: unknown): AsyncIterable<unknown> {
  const { parts } = engine;
  if (Object(request).action === REREAD) return void engine.worker.slots?.touch(Object(request).id);
  const { action, id, exact, runs, noEffect, for: purpose, served = [], protocol: _, ...filter } = requestOf(
    request,
  );
  if (noEffect && action !== "resume") throw wrongRequest("Only resume takes noEffect");
  if (filter.latest && action !== "list") throw wrongRequest("Only list takes latest");
  if (runs !== undefined) {
    const bulk = BULK_ACTIONS.find((name) => name === action);
    if (bulk === undefined || id !== undefined) {
      throw wrongRequest(`Only ${BULK_ACTIONS.join(", ")} take runs, and then no id`);
    }
    yield await changeRuns(engine, bulk, { ...filter, runs, noEffect });
  } else if (action === "summary") yield await summaryOf(engine, filter.limit);
  else if (action === "list") yield await listRuns(engine, filter, failed);
  else if (action === "index") yield { isComplete: await failed.search() };
  else if (action === "failures") yield await failed.page(filter);
  else if (action === "orphans") yield { orphans: await orphansOf(parts, served) };
  else if (action === "retried") yield { runs: await retriedRuns(engine) };
  else if (action === "select") {
    if (purpose === undefined) throw wrongRequest(`The action select needs for: ${BULK_ACTIONS.join(", ")}`);
    yield await selectRuns(engine, purpose, filter);
  } else if (id === undefined) throw wrongRequest(`The action ${action} needs the id of a run`);
  else {
    const stored = exact && filter.account === undefined
      ? id
      : await storedIdOf(parts.runs, id, filter.account);
    if (action === "show") yield await detailsOf(engine, stored);
    else if (action === "export") yield* journalInParts(engine, stored);
    else yield await change(engine, noEffect ? "resumeWithNewKey" : action, stored);
  }
}

async function change(
  { parts: { runs, log, workflow: { service } }, operations }: Engine,
  action: BulkAction | "resumeWithNewKey",
  id: string,
): Promise<Changed> {
  if (action === "resume") {
    // The operation would do nothing, and a person would think that it has ended a wait.
    const { state } = (await runs.existing(id)).head;
    if (state !== "blocked") {
      throw new MuonError(
        "failed_precondition",
        `The run "${publicId(id)}" is not blocked: its state is ${state}`,
        {
          id: ERROR_ID,
        },
      );
    }
  }
  const warning = action === "delete" ? await warningOfDeletion(runs, await runs.existing(id)) : undefined;
  await operations[action]({ id }, { service, remaining: () => Infinity });
  log.info("an operator has changed a run", { run: id, action });
  if (warning === undefined) return { id: publicId(id) };
  log.warn(NOT_AGAIN, { run: id, reason: warning });
  return { id: publicId(id), warning };
}

async function detailsOf({ parts: { runs, system }, worker }: Engine, id: string): Promise<RunDetails> {
  const stored = await runs.existing(id);
  const { head } = stored;
  const live = worker.slots?.executionOf(stored)?.openTasks();
  const open = live ?? head.open ?? [];
  const { facts, damage } = await runs.journal(id, head);
  const [start] = facts;
  // In other states, the list of the head may be older than the journal.
  const listsAll = (live !== undefined || head.state === "waiting") && open.length < MOST_LISTED;
  const all = listsAll ? withClosedPauses(timeLineOf(facts, open), open) : timeLineOf(facts, open);
  const openNames = new Set(open.map(({ name }) => name));
  const tasks = all.filter(({ name }, index) => index >= all.length - MOST_TASKS || openNames.has(name));
  return {
    ...statusOf({ ...stored, head: { ...head, open, reason: head.reason ?? damage } }),
    ...accountOf({ id, head: { account: await accountIn(runs, stored) } }),
    now: Math.floor(system.clock.wall()),
    canceled: head.canceled === true,
    due: head.owner === undefined ? head.due : undefined,
    parent: head.parent && {
      workflow: head.parent.workflow,
      id: publicId(head.parent.id),
      ...isOwned(head.parent.id) && { account: head.account },
    },
    trace: start?.kind === "start" ? traceIdOf(new Map(start.metadata).get(TRACEPARENT)) : undefined,
    tasks,
    omitted: all.length - tasks.length,
  };
}

async function* journalInParts(
  { parts: { runs, workflow } }: Engine,
  id: string,
): AsyncIterable<ExportedJournal> {
  const { head } = await runs.existing(id);
  const { version, begun } = head;
  const { facts, damage } = await runs.journal(id, head);
  // A replay of the first facts alone would pass, and prove nothing.
  if (damage !== undefined) throw new MuonError("data_loss", damage, { id: ERROR_ID });
  const run = {
    service: workflow.service,
    workflow: workflow.member,
    id: publicId(id),
    version,
    begun,
  };
  let part: Fact[] = [];
  let bytes = 0;
  for (const fact of facts) {
    if (part.length === MESSAGE.facts || bytes >= MESSAGE.bytes) {
      yield exportJournal(run, part);
      part = [];
      bytes = 0;
    }
    part.push(fact);
    bytes += fact.value?.length ?? 0;
  }
  yield exportJournal(run, part);
}
