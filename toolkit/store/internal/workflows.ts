/**
 * Handles workflows during a restore or a copy: checks that the target can store them, and repairs their runs.
 *
 * @module
 */

import type { Store } from "../../../os/kv/stores.ts";
import { repairRuns } from "../../../os/workflow/restore/repair.ts";
import { idOfKey, WorkflowKeys } from "../../../os/workflow/store/keys.ts";
import { checkAbilities, RunStore } from "../../../os/workflow/store/run_store.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { onInterruption } from "./interruption.ts";
import {
  type OpenStore,
  preconditionError,
  transfer,
  type TransferOptions,
  type TransferResult,
  type TransferSource,
} from "../transfer.ts";

/** An open store that a transfer can write workflow runs to. */
export interface TargetStore extends OpenStore {
  /** The same store, through the interface that workflows use. */
  readonly store: Store;
}

/** Like `transfer`, but also repairs the workflow runs afterwards, so that no run is left stuck. */
export async function transferWithWorkflows(
  source: TransferSource,
  target: TargetStore,
  options: TransferOptions,
): Promise<TransferResult> {
  const { system: { clock }, signal, note } = options;
  const keysByWorkflow = new Map<string, WorkflowKeys>();
  const checkedSource: TransferSource = {
    ...source,
    async *entries() {
      for await (const entry of source.entries()) {
        const [, service, member] = /^muon\.flow\/\w+\/([^/]+)\/([^/]+)\//.exec(entry.key) ?? [];
        if (service !== undefined && !keysByWorkflow.has(`${service} ${member}`)) {
          checkTarget(target);
          keysByWorkflow.set(`${service} ${member}`, new WorkflowKeys(service, idOfKey(member!)));
        }
        yield entry;
      }
    },
  };
  const result = await transfer(checkedSource, target, options);
  for (const [name, keys] of keysByWorkflow) {
    const warnOfUncheckedRuns = (): void =>
      note(`The runs of ${name} are not checked, so some may be stuck: repeat the command with --force`);
    using _warning = onInterruption(signal, warnOfUncheckedRuns);
    const repairs = await repairRuns(new RunStore(target.store, keys), {
      now: Math.floor(clock.wall()),
      signal,
      onLoss: (id, loss) => note(`${name} ${id}: ${loss}`),
    }).catch((error) => {
      if (!signal.aborted) warnOfUncheckedRuns();
      throw error;
    });
    if (repairs > 0) note(`The entries of ${name} were from different moments, and have been mended`);
  }
  return result;
}

function checkTarget({ kv }: OpenStore): void {
  try {
    checkAbilities(kv);
  } catch (error) {
    throw preconditionError(
      `${
        MuonError.from(error).detail
      }. Write them there with --buckets muon.flow, and the rest here with --except muon.flow`,
    );
  }
}
