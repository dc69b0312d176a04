/**
 * Finds the due runs of workflows that no node serves. For each other workflow, it reads only one key, however many
 * runs that workflow has.
 *
 * @module
 */

import type { EngineParts } from "../parts.ts";
import { DUE, idOf, Keys, timeOf, workflowOf } from "../store/keys.ts";
import { RunStore } from "../store/run_store.ts";
import { liveDueKeys } from "./live_keys.ts";
import { MOST_COUNTED, type OrphanedWorkflow } from "./messages.ts";

/**
 * Returns the workflows of any service that have due runs in this node's store, and that no node serves.
 *
 * @param served The workflows to leave out, as `service/name`.
 */
export async function orphansOf(
  { runs: ownRuns, system: { clock } }: EngineParts,
  served: readonly string[],
): Promise<OrphanedWorkflow[]> {
  const now = Math.floor(clock.wall());
  const orphans: OrphanedWorkflow[] = [];
  for (let after: string | undefined;;) {
    const [first] = await ownRuns.list(DUE, { after, limit: 1 });
    if (first === undefined) return orphans;
    after = first.key;
    const workflowPath = workflowOf(first.key);
    if (workflowPath === undefined) continue;
    const [service, workflow] = [workflowPath.split("/")[0]!, idOf(workflowPath)];
    const runs = new RunStore(ownRuns.store, new Keys(service, workflow));
    // Skip the rest of this workflow's keys: a colon sorts after the digits of every time.
    const endOfWorkflowKeys = `${runs.keys.of("due")}:`;
    if (endOfWorkflowKeys > after) after = endOfWorkflowKeys;
    if (served.includes(`${service}/${workflow}`) || !(timeOf(first.key) <= now)) continue;
    const liveKeys = await liveDueKeys(runs, {
      before: now + 1,
      limit: MOST_COUNTED,
      mostRead: MOST_COUNTED,
    });
    const haveEnded = liveKeys.length === 0;
    const dueKeys = haveEnded
      ? await runs.list(runs.keys.of("due"), { before: runs.keys.due(now + 1), limit: MOST_COUNTED })
      : liveKeys;
    orphans.push({
      service,
      workflow,
      due: dueKeys.length,
      overdue: now - timeOf((liveKeys[0] ?? first).key),
      haveEnded,
    });
  }
}
