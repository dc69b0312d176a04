/**
 * Changes a run record from outside the run. Any node can do that, because the record is written only if its revision is
 * unchanged.
 *
 * @module
 */

import type { MuonError } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { CONFLICT } from "../../kv/key_mutexes.ts";
import type { KvStep } from "../../store/kv.ts";
import type { WorkflowWorker } from "../run/worker.ts";
import { publicId } from "../store/run_id.ts";
import type { RunRecord, StoredRunRecord } from "../store/run_record.ts";
import type { WorkflowStoreCall } from "../store/run_store.ts";
import { type EngineDependencies, wakeParent } from "./dependencies.ts";

/** A new run record, and further steps to commit with it. */
export interface RunChange {
  /** The new run record. */
  readonly runRecord: RunRecord;
  /** Further steps of the commit. */
  readonly steps?: readonly KvStep[];
}

/** Returns the change of a run, or `undefined` if there is nothing to change. It is called again after a conflict. */
export type DecideChange = (
  runRecord: RunRecord,
  now: number,
) => RunChange | undefined | Promise<RunChange | undefined>;

/** Changes the runs of one workflow. */
export class RunUpdater {
  readonly dependencies: EngineDependencies;
  readonly #worker: WorkflowWorker;

  constructor(dependencies: EngineDependencies, worker: WorkflowWorker) {
    this.dependencies = dependencies;
    this.#worker = worker;
  }

  /**
   * Changes a run record, retries after a conflict, and continues the run on this node if it is due.
   *
   * @throws {MuonError} `not_found`, if there is no such run.
   */
  update(id: string, call: WorkflowStoreCall, decide: DecideChange): Promise<StoredRunRecord | undefined> {
    const { runs, system: { clock } } = this.dependencies;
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
      if (update.runRecord.ended !== undefined) wakeParent(this.dependencies, updatedRun);
      else if (!this.#worker.slots?.wake(updatedRun)) this.#worker.expectDueRun(update.runRecord.due);
      return updatedRun;
    });
  }
}

/** Returns the error for an operation on a run that has ended or is undoing. */
export function tooLateError(id: string, { canceled, state }: RunRecord, consequence: string): MuonError {
  const stateText = canceled ? "is canceled" : state === "done" ? "is done" : "has failed";
  const detail = `The run "${publicId(id)}" ${stateText}, so it ${consequence}`;
  return ownError("failed_precondition", detail, { reason: "run_ended" });
}
