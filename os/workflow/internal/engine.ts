/**
 * Assembles the engine of a workflow. Only a service that has a workflow loads this module.
 *
 * @module
 */

import type { ResourceContext } from "../../../runtime/base/model/context.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Store } from "../../kv/stores.ts";
import { WorkflowOperations } from "./operations.ts";
import type { EngineDependencies } from "./dependencies.ts";
import { ParentNotifier } from "../remote/parent_notifier.ts";
import { WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import type { NamedWorkflow } from "../replay/replay.ts";
import { ClaimOwners } from "../run/claim_owners.ts";
import { RunEndNotifier } from "../run/run_end_notifier.ts";
import { WorkflowWorker } from "../run/worker.ts";
import { RunLimiters } from "../store/run_limiters.ts";
import { WorkflowKeys } from "../store/keys.ts";
import { PauseFlag } from "../store/pause_flag.ts";
import { checkAbilities, RunStore } from "../store/run_store.ts";

/** The engine that runs one workflow on one node. */
export interface Engine {
  /** The dependencies that all components of the engine share. */
  readonly dependencies: EngineDependencies;
  /** Executes the runs that are due. */
  readonly worker: WorkflowWorker;
  /** Serves the callers' operations, such as `start` and `cancel`. */
  readonly operations: WorkflowOperations;
}

/** Creates the engine of a workflow. It does nothing until its worker is started, or an operation is called. */
export function createEngine(
  workflow: NamedWorkflow,
  { store, findSibling }: Pick<EngineDependencies, "findSibling"> & { readonly store: Store },
  context: ResourceContext,
): Engine {
  const { system, caller } = context;
  const { service, member } = workflow;
  const { clock, platform } = system;
  const log = context.log.with({ service, workflow: member });
  const runStore = new RunStore(store, new WorkflowKeys(service, member));
  const pause = new PauseFlag(runStore, context);
  const dependencies: EngineDependencies = {
    workflow,
    runs: runStore,
    limiters: new RunLimiters(runStore, workflow, { clock, pause }),
    pause,
    endNotifier: new RunEndNotifier(),
    owners: new ClaimOwners(workflow, context),
    parents: new ParentNotifier({
      runs: runStore,
      retention: workflow.settings.retention,
      caller,
      clock,
      log,
    }),
    system,
    log,
    findSibling,
    nextTurn: () => clock.nextTurn?.() ?? new Promise((resolve) => platform.endOfTurn(resolve)),
  };
  const worker = new WorkflowWorker(dependencies);
  return { dependencies, worker, operations: new WorkflowOperations(dependencies, worker) };
}

/**
 * Resolves if a store responds, supports what workflows need, and holds its runs in a format that this release can
 * read.
 */
export async function checkWorkflowStore(store: Store, { isolate }: ResourceContext): Promise<void> {
  await store.use(async (kv, { signal }) => {
    if (isolate !== undefined && kv.name !== "cloudflare") {
      const text =
        "On the edge, only the store cloudflare can wake runs. Add muon.flow=cloudflare: to MUON_KV";
      throw new MuonError("unimplemented", text, { id: WORKFLOW_ERROR_ID });
    }
    checkAbilities(kv);
    const probeRead = store.defersChecks ? undefined : kv.get("muon.flow/ready", { signal, poll: true });
    await Promise.all([probeRead, store.ready()]);
  });
}
