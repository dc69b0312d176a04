/**
 * Creates the owner id of a claim, and notifies the owning node when its run has changed. Without the notification, the
 * owner would notice a cancellation only when it next renews its lease.
 *
 * @module
 */

import type { ResourceContext } from "../../../runtime/base/model/context.ts";
import { REREAD } from "../../../runtime/server/workflows.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import { directCallOptions, recordsOf, registeredNodesOf } from "../../shared/registered_nodes.ts";
import type { NamedWorkflow } from "../replay/replay.ts";
import type { StoredRunRecord } from "../store/run_record.ts";

/** How long the owning node has to respond to a notification, in ms. */
const NOTIFY_TIMEOUT = 2_000;

/** Identifies and notifies the nodes that own the runs of one workflow. */
export class ClaimOwners {
  readonly #workflow: NamedWorkflow;
  readonly #context: ResourceContext;

  constructor(workflow: NamedWorkflow, context: ResourceContext) {
    this.#workflow = workflow;
    this.#context = context;
  }

  /**
   * Returns the `owner` for a new claim of this node: `UUID@ADDRESS`. A stored owner may lack the address.
   */
  newOwner(): string {
    const address = this.#context.address();
    return uuid(this.#context.system.entropy) + (address === undefined ? "" : `@${address}`);
  }

  /**
   * Requests the node that owns a run to read the run record again. This never rejects, because the owner also notices
   * the change when it next renews its lease.
   */
  async notify({ id, runRecord: { owner = "" } }: StoredRunRecord): Promise<void> {
    const { caller, registry, log } = this.#context;
    const { service, member } = this.#workflow;
    const address = owner.replace(/^[^@]*@?/, "");
    if (address === "" || address === this.#context.address()) return;
    try {
      // Call only a registered node of the service, whatever address the store holds.
      const ownerLocation = registeredNodesOf(await recordsOf(registry, { service })).find(({ node }) =>
        node.address === address
      );
      if (ownerLocation === undefined) return;
      const request = { workflow: member, action: REREAD, id };
      await Array.fromAsync(
        caller.call(service, "Debug.Workflows", request, {
          ...directCallOptions(ownerLocation.node),
          timeout: NOTIFY_TIMEOUT,
        }),
      );
    } catch (error) {
      log.debug("cannot tell the owner of a run that the run has changed", {
        service,
        workflow: member,
        error,
      });
    }
  }
}
