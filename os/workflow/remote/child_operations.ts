/**
 * Serves the calls of a parent in another service: the child's side of `flow.call`.
 *
 * @module
 */

import type { Context } from "../../../runtime/base/model/context.ts";
import { errorReason, MuonError } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { toBase64 } from "../../../runtime/base/util/bytes.ts";
import { CONFLICT } from "../../kv/key_mutexes.ts";
import { locateRun } from "../internal/accounts.ts";
import type { EngineDependencies, SiblingEngine } from "../internal/dependencies.ts";
import { readRunEnd } from "../internal/result.ts";
import type { RunStarter } from "../internal/start.ts";
import { closingStep, readClosedCall, stillOpenStep } from "../store/closed_calls.ts";
import { deleteRun } from "../store/deletion.ts";
import { isAccountScopedId } from "../store/run_id.ts";
import type { RunRecord, StoredRunRecord } from "../store/run_record.ts";
import {
  type ChildReport,
  type ChildState,
  PARENT_HEADER,
  type ParentOperation,
  type ParentRequest,
} from "./messages.ts";

/** The parts of the child's engine that serve a parent. */
export interface ChildEngine extends Pick<SiblingEngine, "dependencies" | "operations"> {
  /** Stores the child. */
  readonly starter: RunStarter;
}

const LOST: ChildReport = { closed: "lost" };

/**
 * Serves an operation whose request names a parent. Each operation is safe to repeat, and touches only the run that this
 * call of this parent has started.
 *
 * @throws {MuonError} `invalid_argument`, if the request does not come from a workflow.
 */
export async function serveParent(
  engine: ChildEngine,
  { operation, request }: { readonly operation: ParentOperation; readonly request: ParentRequest },
  ctx: Context,
): Promise<ChildReport> {
  if (!ctx.metadata.has(PARENT_HEADER)) {
    throw ownError("invalid_argument", "Only flow.call can name the parent of a run");
  }
  const { dependencies, dependencies: { runs } } = engine;
  const { id } = await locateRun(dependencies, request.id, ctx);
  if (operation === "start") {
    return await runs.store.keyMutexes.run(
      runs.keys.of("run", id),
      () => tryStart(engine, request, ctx),
      ctx,
    );
  }
  const storedRun = await runs.read(id, ctx);
  if (storedRun?.runRecord.remoteParent?.call !== request.parent.call || storedRun.runRecord.deleting) {
    return LOST;
  }
  const report = reportOf(dependencies, storedRun);
  if (storedRun.runRecord.ended === undefined) {
    if (operation === "cancel") await engine.operations.cancel({ id, byParent: true }, ctx).catch(ignoreEnd);
    return report;
  }
  if (operation === "cancel") return report;
  const end = await readRunEnd(runs, storedRun, ctx);
  const { reason, hasUndone } = storedRun.runRecord;
  return end === undefined ? LOST : { ...report, value: end.value && toBase64(end.value), reason, hasUndone };
}

async function tryStart(
  { dependencies, starter }: ChildEngine,
  request: ParentRequest,
  ctx: Context,
): Promise<ChildReport | typeof CONFLICT> {
  const { runs } = dependencies;
  const { isSettling, ...parent } = request.parent;
  const { id, account } = await locateRun(dependencies, request.id, ctx);
  const [storedRun, closed] = await Promise.all([runs.read(id, ctx), readClosedCall(runs, parent, ctx)]);
  if (closed !== undefined) return { closed };
  if (storedRun !== undefined && await isObsolete(dependencies, { storedRun, parent }, ctx)) {
    await deleteRun(runs, storedRun);
    return CONFLICT;
  }
  if (storedRun?.runRecord.remoteParent?.call === parent.call) return reportOf(dependencies, storedRun);
  if (storedRun === undefined && !isSettling) {
    const isCreated = await starter.createChild(
      request,
      { parent, steps: [stillOpenStep(runs, parent)] },
      ctx,
    );
    return isCreated ? reportOf(dependencies, { id, runRecord: { state: "running", account } }) : CONFLICT;
  }
  // Store the response, because the parent will not cancel a child that a delayed copy of its request starts later.
  const reason = isSettling ? "unstarted" : "taken";
  const steps = [runs.unchangedStep(storedRun ?? { id, revision: 0 }), {
    ...closingStep(runs, parent, { reason, hasParentMovedOn: true }),
    revision: 0,
  }];
  return await runs.commit(steps, ctx) === undefined ? CONFLICT : { closed: reason };
}

/**
 * Whether a run must be deleted before its id is used. A restore may have brought back the run record of an ended child
 * without its result, and an operator has then resumed the parent.
 */
async function isObsolete(
  { runs }: EngineDependencies,
  { storedRun, parent }: { readonly storedRun: StoredRunRecord; readonly parent: ParentRequest["parent"] },
  ctx: Context,
): Promise<boolean> {
  const { deleting, ended, remoteParent } = storedRun.runRecord;
  return deleting ||
    ended !== undefined && remoteParent?.call === parent.call &&
      await readRunEnd(runs, storedRun, ctx) === undefined;
}

function reportOf(
  { workflow }: EngineDependencies,
  { id, runRecord: { state, account, ended } }: {
    readonly id: string;
    readonly runRecord: Pick<RunRecord, "state" | "account" | "ended">;
  },
): ChildState {
  return { state, workflow: workflow.member, ended, ...isAccountScopedId(id) && { account } };
}

/** Ignores that a child has ended or was deleted just before its cancellation, because it then notifies its parent. */
function ignoreEnd(error: unknown): void {
  if (errorReason(error) !== "run_ended" && MuonError.from(error).status !== "not_found") throw error;
}
