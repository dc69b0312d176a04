/**
 * Serves the requests of operators. The caller has checked who asks: the workflow's own interceptors do not run.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import { traceIdOf, TRACEPARENT } from "../../../runtime/model/trace.ts";
import type { ExportedJournal, WorkflowInspector } from "../../../runtime/model/workflow.ts";
import { checked, fields, integer, oneOf, optional } from "../../service/fields.ts";
import type { Engine } from "../engine.ts";
import { RUN_STATES } from "../flow.ts";
import { exportJournal } from "../replay/exported.ts";
import { ERROR_ID, type Fact } from "../replay/facts.ts";
import { RUN_ID } from "../schemas.ts";
import { statusOf } from "../store/head.ts";
import { publicId } from "../store/run_id.ts";
import { backlogOf, listRuns, summaryOf } from "./listing.ts";
import { CHANGES, type OperatorRequest, PAGE_SIZE, type RunDetails } from "./messages.ts";
import { timeLineOf } from "./time_line.ts";

const REQUEST = fields<OperatorRequest>({
  action: oneOf(["summary", "list", "show", "export", "retry", ...CHANGES]),
  id: optional(RUN_ID),
  prefix: optional(RUN_ID),
  state: optional(oneOf(RUN_STATES)),
  after: optional(RUN_ID),
  limit: optional(integer(1, PAGE_SIZE.most)),
});

/** The most tasks of a time line, besides those that the head lists as open. */
const MOST_TASKS = 200;
/** A message takes no further fact after this many facts or bytes of values. */
const MESSAGE = { facts: 100, bytes: 128 * 1_024 } as const;

/** Returns the inspector of a workflow. */
export function inspectorOf(engine: Engine): WorkflowInspector {
  return {
    ended: engine.parts.endings.counts,
    backlog: () => backlogOf(engine.parts),
    respond: (request) => respond(engine, request),
  };
}

/**
 * Yields the messages of the response to a request.
 *
 * @throws {MuonError} `invalid_argument`, if it is no {@link OperatorRequest}, or the error of the action.
 */
async function* respond(engine: Engine, request: unknown): AsyncIterable<unknown> {
  const { action, id, ...filter } = checked(REQUEST, request, "request");
  if (action === "summary") yield await summaryOf(engine.parts);
  else if (action === "list") yield await listRuns(engine.parts.runs, filter);
  else if (id === undefined) {
    throw new MuonError("invalid_argument", `The action ${action} needs the id of a run`, { id: ERROR_ID });
  } else if (action === "show") yield await detailsOf(engine, id);
  else if (action === "export") yield* journalInParts(engine, id);
  else yield await change(engine, action, id);
}

async function change(
  { parts: { runs, log, workflow: { service } }, operations }: Engine,
  action: "cancel" | "resume" | "retry" | "delete",
  id: string,
): Promise<{ readonly id: string }> {
  if (action === "resume") {
    // The operation would do nothing, and a person would think that it has ended a wait.
    const { state } = (await runs.existing(id)).head;
    if (state !== "blocked") {
      throw new MuonError("failed_precondition", `The run "${id}" is not blocked: its state is ${state}`, {
        id: ERROR_ID,
      });
    }
  }
  await operations[action]({ id }, { service, remaining: () => Infinity });
  log.info("an operator has changed a run", { run: id, action });
  return { id };
}

async function detailsOf({ parts: { runs, system }, worker }: Engine, id: string): Promise<RunDetails> {
  const stored = await runs.existing(id);
  const { head } = stored;
  const open = worker.slots?.executionOf(stored)?.openTasks() ?? head.open ?? [];
  const { facts, damage } = await runs.journal(id, head);
  const [start] = facts;
  const all = timeLineOf(facts, open);
  const openNames = new Set(open.map(({ name }) => name));
  const tasks = all.filter(({ name }, index) => index >= all.length - MOST_TASKS || openNames.has(name));
  return {
    ...statusOf({ ...stored, head: { ...head, open, reason: head.reason ?? damage } }),
    now: Math.floor(system.clock.wall()),
    canceled: head.canceled === true,
    due: head.owner === undefined ? head.due : undefined,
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
