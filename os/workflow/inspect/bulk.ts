/**
 * Changes many runs in two steps: `select` finds them, so that a person can confirm their number, and an action then changes
 * those that still fit. A node keeps nothing between the requests, so any node can serve each of them.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import { isUnavailable } from "../../store/kv.ts";
import type { Engine } from "../engine.ts";
import { Operations } from "../operations.ts";
import type { EngineParts } from "../parts.ts";
import { ERROR_ID } from "../replay/facts.ts";
import { deleteRun } from "../store/deletion.ts";
import type { Head, StoredHead } from "../store/head.ts";
import type { Group } from "../store/keys.ts";
import { isAwaited } from "../store/notices.ts";
import { publicId } from "../store/run_id.ts";
import { type Patience, RunStore } from "../store/run_store.ts";
import { withoutId } from "./causes.ts";
import { NOT_AGAIN, warningOfDeletion } from "./deletion_warning.ts";
import { findById, groupsFor } from "./indexed_search.ts";
import type {
  BulkAction,
  BulkOutcome,
  OperatorRequest,
  RunCriteria,
  RunFilter,
  SelectedRun,
  Selection,
} from "./messages.ts";
import { NO_OUTCOME, sumOfOutcomes } from "./outcomes.ts";
import { findRuns, fits } from "./search.ts";

/** The most entries that one request searches: heads, or keys of an index. */
const MOST_SEARCHED = { heads: 10_000, index: 1_000 } as const;
/** The most runs that one request selects, unless it has a `limit`. */
const MOST_SELECTED = 1_000;
/** How many runs are changed at a time. */
const AT_ONCE = 16;

/** Whether it makes sense to try an action. The action itself may still refuse. */
const APPLIES: Readonly<Record<BulkAction, (head: Head) => boolean>> = {
  retry: ({ state }) => state === "failed",
  resume: ({ state }) => state === "blocked",
  cancel: ({ ended, canceled }) => ended === undefined && !canceled,
  delete: ({ ended }) => ended !== undefined,
};

/** The groups of the index of runs that have the runs to which an action applies. */
const GROUPS_OF: Readonly<Record<BulkAction, readonly Group[]>> = {
  retry: ["failed"],
  resume: ["live"],
  cancel: ["live"],
  delete: ["done", "failed", "canceled"],
};

/**
 * Returns the runs that fit a filter, and to which an action applies. It does not use the index of failed runs, which may
 * lack those that an older node has just ended.
 */
export async function selectRuns(
  engine: Engine,
  action: BulkAction,
  { after, limit = MOST_SELECTED, ...criteria }: RunFilter,
): Promise<Selection> {
  const { runs, system: { clock } } = engine.parts;
  const now = clock.wall();
  const keep = (stored: StoredHead): boolean => APPLIES[action](stored.head) && fits(stored, criteria, now);
  const wanted = { prefix: criteria.prefix, after, limit, most: MOST_SEARCHED.index, keep };
  const groups = groupsFor(criteria).filter((group) => GROUPS_OF[action].includes(group));
  const { found, ...rest } = action === "resume" || criteria.state === "blocked"
    ? await findRuns(runs, { ...wanted, area: "blocked" })
    : await findById(engine, groups, wanted) ??
      await findRuns(runs, { ...wanted, area: "run", most: MOST_SEARCHED.heads });
  const awaited = action === "delete"
    ? await Promise.all(found.map(({ head }) => isAwaited(runs, head)))
    : [];
  const selected = found.filter((_, at) => !awaited[at]);
  return { runs: selected.map(({ id, head }) => ({ id, mark: markOf(head) })), ...rest };
}

/**
 * Changes the runs that are still what was selected. To repeat the request is safe.
 *
 * @throws {MuonError} If the store cannot be reached. Some runs may have changed.
 */
export async function changeRuns(
  engine: Engine,
  action: BulkAction,
  { runs, noEffect, ...criteria }: RunCriteria & Pick<OperatorRequest, "noEffect"> & {
    readonly runs: readonly SelectedRun[];
  },
): Promise<BulkOutcome> {
  const outcomes: BulkOutcome[] = [];
  for (let at = 0; at < runs.length; at += AT_ONCE) {
    const some = runs.slice(at, at + AT_ONCE);
    outcomes.push(
      ...await Promise.all(some.map((run) => changeOne(engine, action, { ...run, criteria, noEffect }))),
    );
  }
  return sumOfOutcomes(outcomes);
}

async function changeOne(
  { parts, worker }: Engine,
  action: BulkAction,
  { id, mark, criteria, noEffect }: SelectedRun & Pick<OperatorRequest, "noEffect"> & {
    readonly criteria: RunCriteria;
  },
): Promise<BulkOutcome> {
  const runs = new SelectedStore(
    parts.runs,
    id,
    (stored) =>
      markOf(stored.head) === mark && APPLIES[action](stored.head) &&
      fits(stored, criteria, parts.system.clock.wall()),
  );
  try {
    if (action === "delete") return await deleteOne({ ...parts, runs }, id);
    const call = { service: parts.workflow.service, remaining: () => Infinity };
    const operation = noEffect ? "resumeWithNewKey" : action;
    await new Operations({ ...parts, runs }, worker)[operation]({ id }, call);
    parts.log.info("an operator has changed a run", { run: id, action: operation });
    return { ...NO_OUTCOME, done: 1 };
  } catch (error) {
    if (isUnavailable(error)) throw error;
    if (runs.hasChanged) return { ...NO_OUTCOME, skipped: 1 };
    const reason = withoutId(MuonError.from(error).detail.replaceAll(id, publicId(id)), publicId(id));
    return { ...NO_OUTCOME, refused: [{ reason, count: 1, ids: [publicId(id)] }] };
  }
}

/** Unlike the deletion of a run that is named, it leaves a child whose parent has still to read its result. */
async function deleteOne({ runs, log, system: { clock } }: EngineParts, id: string): Promise<BulkOutcome> {
  const stored = await runs.existing(id);
  if (await isAwaited(runs, stored.head)) return { ...NO_OUTCOME, skipped: 1 };
  const warning = await warningOfDeletion(runs, stored);
  // The run is due from now on, so another node deletes the rest if this node dies.
  const deleting = await runs.replace(stored, {
    ...stored.head,
    deleting: true,
    due: Math.floor(clock.wall()),
  });
  if (deleting === undefined) return { ...NO_OUTCOME, skipped: 1 };
  log.info("an operator has changed a run", { run: id, action: "delete" });
  if (warning !== undefined) log.warn(NOT_AGAIN, { run: id, reason: warning });
  await deleteRun(runs, deleting);
  if (warning === undefined) return { ...NO_OUTCOME, done: 1 };
  const warned = { reason: withoutId(warning, publicId(id)), count: 1, ids: [publicId(id)] };
  return { ...NO_OUTCOME, done: 1, warned: [warned] };
}

function markOf({ ended, started, newKeys = {} }: Head): number {
  return Object.values(newKeys).reduce((sum, count) => sum + count, ended ?? started);
}

/**
 * Hides a run that is no longer what was selected. An operation commits on the revision of the head that it has read from
 * here, so the run cannot change between the check and the commit.
 */
class SelectedStore extends RunStore {
  hasChanged = false;
  readonly #id: string;
  readonly #isSelected: (stored: StoredHead) => boolean;

  constructor({ store, keys }: RunStore, id: string, isSelected: (stored: StoredHead) => boolean) {
    super(store, keys);
    this.#id = id;
    this.#isSelected = isSelected;
  }

  override async existing(id: string, call?: Patience): Promise<StoredHead> {
    if (id !== this.#id) return await super.existing(id, call);
    const stored = await this.head(id, call);
    if (stored !== undefined && !stored.head.deleting && this.#isSelected(stored)) return stored;
    this.hasChanged = true;
    throw new MuonError("not_found", "The run has changed since it was selected", { id: ERROR_ID });
  }
}
