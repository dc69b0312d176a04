/**
 * Changes many runs in two steps. First `select` finds the runs, so that a person can confirm their number. Then an
 * action changes the runs that still match. A node stores nothing between the requests, so any node can serve each
 * request.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { isUnavailable } from "../../store/kv.ts";
import type { Engine } from "../internal/engine.ts";
import { WorkflowOperations } from "../internal/operations.ts";
import { type EngineDependencies, isResultAwaited } from "../internal/dependencies.ts";
import { WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import { deleteRun } from "../store/deletion.ts";
import { releasedRunRecord, type RunRecord, type StoredRunRecord } from "../store/run_record.ts";
import type { RunIndexGroup } from "../store/keys.ts";
import { isResultAwaitedByParent } from "../store/notices.ts";
import { publicId } from "../store/run_id.ts";
import { RunStore, type WorkflowStoreCall } from "../store/run_store.ts";
import { checkMayBeDeleted } from "../store/undone_runs.ts";
import { maskRunId } from "./causes.ts";
import { findRunsInIdOrder, indexGroupsFor } from "./indexed_search.ts";
import type {
  BulkAction,
  BulkOutcome,
  OperatorRequest,
  RunCriteria,
  RunFilter,
  RunSelection,
  SelectedRun,
} from "./messages.ts";
import { EMPTY_BULK_OUTCOME, sumOfOutcomes } from "./outcomes.ts";
import { findRuns, matchesCriteria } from "./search.ts";

/** The maximum number of entries that one request scans: run records, or keys of an index. */
const MAX_SCANNED_ENTRIES = { runRecords: 10_000, index: 1_000 } as const;
/** The maximum number of runs that one request selects, unless it has a `limit`. */
const MAX_SELECTED_RUNS = 1_000;
/** How many runs are changed at a time. */
const CHANGE_CONCURRENCY = 16;

/** For each action, whether it can apply to a run in its current state. The action itself may still refuse the run. */
const IS_APPLICABLE: Readonly<Record<BulkAction, (runRecord: RunRecord, force?: boolean) => boolean>> = {
  retry: ({ state }) => state === "failed",
  resume: ({ state }) => state === "blocked",
  cancel: ({ ended, canceled, isForced }, force) => ended === undefined && !(force ? isForced : canceled),
  delete: ({ ended }) => ended !== undefined,
};

/** For each action, the groups of the run index that contain the runs to which the action applies. */
const INDEX_GROUPS_BY_ACTION: Readonly<Record<BulkAction, readonly RunIndexGroup[]>> = {
  retry: ["failed"],
  resume: ["live"],
  cancel: ["live"],
  delete: ["done", "failed", "canceled"],
};

/**
 * Returns the runs that match a filter, and to which an action applies. The index of failed runs is not used, because
 * it may lack the runs that eefecb9 has ended.
 */
export async function selectRuns(
  engine: Engine,
  action: BulkAction,
  { after, limit = MAX_SELECTED_RUNS, force, ...criteria }: RunFilter & Pick<OperatorRequest, "force">,
): Promise<RunSelection> {
  const { runs, system: { clock } } = engine.dependencies;
  const now = clock.wall();
  const isSelectable = (storedRun: StoredRunRecord): boolean =>
    IS_APPLICABLE[action](storedRun.runRecord, force) && matchesCriteria(storedRun, criteria, now);
  const search = {
    prefix: criteria.prefix,
    after,
    limit,
    maxScanned: MAX_SCANNED_ENTRIES.index,
    keep: isSelectable,
  };
  const indexGroups = indexGroupsFor(criteria).filter((group) =>
    INDEX_GROUPS_BY_ACTION[action].includes(group)
  );
  const { found, ...rest } = action === "resume" || criteria.state === "blocked"
    ? await findRuns(runs, { ...search, area: "blocked" })
    : await findRunsInIdOrder(engine, indexGroups, search) ??
      await findRuns(runs, { ...search, area: "run", maxScanned: MAX_SCANNED_ENTRIES.runRecords });
  const isAwaitedByParent = action === "delete"
    ? await Promise.all(found.map(({ runRecord }) => isResultAwaitedByParent(runs, runRecord)))
    : [];
  const selectedRuns = found.filter((_, position) => !isAwaitedByParent[position]);
  return {
    runs: selectedRuns.map(({ id, runRecord }) => ({
      id,
      mark: changeMarkOf(runRecord),
      ...action === "cancel" && !runRecord.unclaimed && { hasBegun: true as const },
    })),
    ...rest,
  };
}

/**
 * Applies an action to the selected runs that have not changed since their selection. It is safe to repeat the request.
 *
 * @throws {MuonError} If the store cannot be reached. Some runs may have changed.
 */
export async function changeRuns(
  engine: Engine,
  action: BulkAction,
  { runs, noEffect, force, ...criteria }: RunCriteria & Pick<OperatorRequest, "noEffect" | "force"> & {
    readonly runs: readonly SelectedRun[];
  },
): Promise<BulkOutcome> {
  const outcomes: BulkOutcome[] = [];
  for (let position = 0; position < runs.length; position += CHANGE_CONCURRENCY) {
    const batch = runs.slice(position, position + CHANGE_CONCURRENCY);
    outcomes.push(
      ...await Promise.all(
        batch.map((run) => changeSelectedRun(engine, action, { ...run, criteria, noEffect, force })),
      ),
    );
  }
  return sumOfOutcomes(outcomes);
}

async function changeSelectedRun(
  { dependencies, worker }: Engine,
  action: BulkAction,
  { id, mark, criteria, noEffect, force }: SelectedRun & Pick<OperatorRequest, "noEffect" | "force"> & {
    readonly criteria: RunCriteria;
  },
): Promise<BulkOutcome> {
  const runs = new SelectedRunStore(
    dependencies.runs,
    id,
    (storedRun) =>
      changeMarkOf(storedRun.runRecord) === mark && IS_APPLICABLE[action](storedRun.runRecord, force) &&
      matchesCriteria(storedRun, criteria, dependencies.system.clock.wall()),
  );
  try {
    if (action === "delete") return await deleteSelectedRun({ ...dependencies, runs }, id, force);
    const call = { service: dependencies.workflow.service, remaining: () => Infinity };
    const operation = action === "resume" ? "resumeAsOperator" : action;
    await new WorkflowOperations({ ...dependencies, runs }, worker)[operation]({ id, noEffect, force }, call);
    dependencies.log.info("an operator has changed a run", {
      run: id,
      action: noEffect ? "resumeWithNewKey" : action,
    });
    return { ...EMPTY_BULK_OUTCOME, done: 1 };
  } catch (error) {
    if (isUnavailable(error)) throw error;
    if (runs.hasChanged) return { ...EMPTY_BULK_OUTCOME, skipped: 1 };
    const reason = maskRunId(MuonError.from(error).detail.replaceAll(id, publicId(id)), publicId(id));
    return { ...EMPTY_BULK_OUTCOME, refused: [{ reason, count: 1, ids: [publicId(id)] }] };
  }
}

/**
 * Deletes one selected run. Unlike the deletion of a run by its id, this skips a child whose parent has not read its
 * result yet.
 */
async function deleteSelectedRun(
  dependencies: EngineDependencies,
  id: string,
  force: boolean | undefined,
): Promise<BulkOutcome> {
  const { runs, log, system: { clock } } = dependencies;
  const storedRun = await runs.getExisting(id);
  if (await isResultAwaited(dependencies, storedRun.runRecord)) return { ...EMPTY_BULK_OUTCOME, skipped: 1 };
  if (!force) await checkMayBeDeleted(runs, storedRun, clock.wall());
  // Mark the run as due now, so that another node finishes the deletion if this node dies.
  const markedRun = await runs.replace(storedRun, {
    ...releasedRunRecord(storedRun.runRecord),
    deleting: true,
    due: Math.floor(clock.wall()),
  });
  if (markedRun === undefined) return { ...EMPTY_BULK_OUTCOME, skipped: 1 };
  log.info("an operator has changed a run", { run: id, action: "delete" });
  await deleteRun(runs, markedRun);
  return { ...EMPTY_BULK_OUTCOME, done: 1 };
}

/** Returns the value of {@link SelectedRun.mark} for a run. */
function changeMarkOf({ ended, started, newKeys = {} }: RunRecord): number {
  return Object.values(newKeys).reduce((sum, count) => sum + count, ended ?? started);
}

/**
 * A view of the run store that hides a run if it has changed since it was selected. An operation's commit is
 * conditional on the revision of the run record that it read through this view, so the run cannot change between the
 * check and the commit.
 */
class SelectedRunStore extends RunStore {
  hasChanged = false;
  readonly #id: string;
  readonly #isSelected: (storedRun: StoredRunRecord) => boolean;

  constructor({ store, keys }: RunStore, id: string, isSelected: (storedRun: StoredRunRecord) => boolean) {
    super(store, keys);
    this.#id = id;
    this.#isSelected = isSelected;
  }

  override async getExisting(id: string, call?: WorkflowStoreCall): Promise<StoredRunRecord> {
    if (id !== this.#id) return await super.getExisting(id, call);
    const storedRun = await this.read(id, call);
    if (storedRun !== undefined && !storedRun.runRecord.deleting && this.#isSelected(storedRun)) {
      return storedRun;
    }
    this.hasChanged = true;
    throw new MuonError("not_found", "The run has changed since it was selected", { id: WORKFLOW_ERROR_ID });
  }
}
