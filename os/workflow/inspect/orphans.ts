/**
 * Finds the due runs of workflows that no node serves. For each other workflow, it reads only one key, however many
 * runs that workflow has.
 *
 * @module
 */

import type { EngineDependencies } from "../internal/dependencies.ts";
import { DUE_INDEX_PREFIX, idOfKey, timeOfDueKey, WorkflowKeys, workflowOfDueKey } from "../store/keys.ts";
import { RunStore } from "../store/run_store.ts";
import { liveDueKeys } from "./live_keys.ts";
import { MAX_COUNTED_RUNS, type OrphanedWorkflow } from "./messages.ts";

/**
 * Returns the workflows of any service that have due runs in this node's store, and that no node serves.
 *
 * @param served The workflows to leave out, as `service/name`.
 */
export async function findOrphanedWorkflows(
  { runs: ownRuns, system: { clock } }: EngineDependencies,
  served: readonly string[],
): Promise<OrphanedWorkflow[]> {
  const now = Math.floor(clock.wall());
  const orphans: OrphanedWorkflow[] = [];
  for (let afterKey: string | undefined;;) {
    const [firstDueEntry] = await ownRuns.list(DUE_INDEX_PREFIX, { after: afterKey, limit: 1 });
    if (firstDueEntry === undefined) return orphans;
    afterKey = firstDueEntry.key;
    const workflowPath = workflowOfDueKey(firstDueEntry.key);
    if (workflowPath === undefined) continue;
    const [service, workflow] = [workflowPath.split("/")[0]!, idOfKey(workflowPath)];
    const runs = new RunStore(ownRuns.store, new WorkflowKeys(service, workflow));
    // Skip the rest of this workflow's keys: a colon sorts after the digits of every time.
    const endOfWorkflowKeys = `${runs.keys.of("due")}:`;
    if (endOfWorkflowKeys > afterKey) afterKey = endOfWorkflowKeys;
    if (served.includes(`${service}/${workflow}`) || !(timeOfDueKey(firstDueEntry.key) <= now)) continue;
    const liveKeys = await liveDueKeys(runs, {
      before: now + 1,
      limit: MAX_COUNTED_RUNS,
      maxRecordReads: MAX_COUNTED_RUNS,
    });
    const haveEnded = liveKeys.length === 0;
    const dueKeys = haveEnded
      ? await runs.list(runs.keys.of("due"), { before: runs.keys.due(now + 1), limit: MAX_COUNTED_RUNS })
      : liveKeys;
    orphans.push({
      service,
      workflow,
      due: dueKeys.length,
      overdue: now - timeOfDueKey((liveKeys[0] ?? firstDueEntry).key),
      haveEnded,
    });
  }
}
