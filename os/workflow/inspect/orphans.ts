/**
 * Finds the due runs of workflows that no node has. It reads one key of each other workflow, however many runs there are.
 *
 * @module
 */

import type { EngineParts } from "../parts.ts";
import { DUE, idOf, Keys, timeOf, workflowOf } from "../store/keys.ts";
import { RunStore } from "../store/run_store.ts";
import { liveDueKeys } from "./live_keys.ts";
import { MOST_COUNTED, type OrphanedWorkflow } from "./messages.ts";

/**
 * Returns the workflows that have due runs in the store of this node, of all services.
 *
 * @param served The workflows to leave out, as `service/name`.
 */
export async function orphansOf(
  { runs: own, system: { clock } }: EngineParts,
  served: readonly string[],
): Promise<OrphanedWorkflow[]> {
  const now = Math.floor(clock.wall());
  const orphans: OrphanedWorkflow[] = [];
  for (let after: string | undefined;;) {
    const [first] = await own.list(DUE, { after, limit: 1 });
    if (first === undefined) return orphans;
    after = first.key;
    const found = workflowOf(first.key);
    if (found === undefined) continue;
    const [service, workflow] = [found.split("/")[0]!, idOf(found)];
    const runs = new RunStore(own.store, new Keys(service, workflow));
    // A colon sorts after the digits of all times.
    const end = `${runs.keys.of("due")}:`;
    if (end > after) after = end;
    if (served.includes(`${service}/${workflow}`) || !(timeOf(first.key) <= now)) continue;
    const live = await liveDueKeys(runs, { before: now + 1, limit: MOST_COUNTED, mostRead: MOST_COUNTED });
    const haveEnded = live.length === 0;
    const due = haveEnded
      ? await runs.list(runs.keys.of("due"), { before: runs.keys.due(now + 1), limit: MOST_COUNTED })
      : live;
    orphans.push({
      service,
      workflow,
      due: due.length,
      overdue: now - timeOf((live[0] ?? first).key),
      haveEnded,
    });
  }
}
