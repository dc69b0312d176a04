/**
 * Assembles the engine of a workflow. Only a service that has a workflow loads this module.
 *
 * @module
 */

import { serviceIn } from "../../runtime/mesh/own_parts.ts";
import type { ResourceContext } from "../../runtime/model/context.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { Store } from "../kv/stores.ts";
import { Operations } from "./operations.ts";
import { settingsIn } from "./options.ts";
import type { EngineParts } from "./parts.ts";
import { ERROR_ID } from "./replay/facts.ts";
import type { NamedWorkflow } from "./replay/replay.ts";
import { ClaimOwners } from "./run/claim_owners.ts";
import { Endings } from "./run/endings.ts";
import { Worker } from "./run/worker.ts";
import { Gates } from "./store/gates.ts";
import { Keys } from "./store/keys.ts";
import { checkAbilities, RunStore } from "./store/run_store.ts";

/** The engine that runs one workflow on one node. */
export interface Engine {
  /** The dependencies that all components of the engine share. */
  readonly parts: EngineParts;
  /** Executes the runs that are due. */
  readonly worker: Worker;
  /** Serves the callers' operations, such as `start` and `cancel`. */
  readonly operations: Operations;
}

/** Creates the engine of a workflow. It does nothing until its worker is started, or an operation is called. */
export function createEngine(
  declared: NamedWorkflow,
  { store, findSibling }: Pick<EngineParts, "findSibling"> & { readonly store: Store },
  context: ResourceContext,
): Engine {
  const { system, log } = context;
  const { service, member } = declared;
  const edition = serviceIn(context, service)?.edition;
  const workflow = { ...declared, settings: settingsIn({ edition }, declared.settings) };
  const { clock, platform } = system;
  const runs = new RunStore(store, new Keys(service, member));
  const dependencies: EngineParts = {
    workflow,
    edition,
    runs,
    gates: new Gates(runs, workflow, clock),
    endings: new Endings(),
    owners: new ClaimOwners(workflow, context),
    system,
    log: log.with({ service, workflow: member }),
    findSibling,
    nextTurn: () => clock.nextTurn?.() ?? new Promise((resolve) => platform.endOfTurn(resolve)),
  };
  const worker = new Worker(dependencies);
  return { parts: dependencies, worker, operations: new Operations(dependencies, worker) };
}

/**
 * Resolves if a store responds, supports what workflows need, and holds its runs in a format that this release can
 * read.
 */
export async function checkStore(store: Store, { isolate }: ResourceContext): Promise<void> {
  await store.use(async (kv, { signal }) => {
    if (isolate !== undefined && kv.name !== "cloudflare") {
      const text =
        "On the edge, only the store cloudflare can wake runs. Add muon.flow=cloudflare: to MUON_KV";
      throw new MuonError("unimplemented", text, { id: ERROR_ID });
    }
    checkAbilities(kv);
    const probeRead = store.defersChecks ? undefined : kv.get("muon.flow/ready", { signal, poll: true });
    await Promise.all([probeRead, store.ready()]);
  });
}
