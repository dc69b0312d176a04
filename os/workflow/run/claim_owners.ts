/**
 * Names the owner of a claim, and tells that owner that its run has changed. Otherwise the owner would notice a cancellation
 * only when it next renews its lease.
 *
 * @module
 */

import type { ResourceContext } from "../../../runtime/model/context.ts";
import { REREAD } from "../../../runtime/model/workflow.ts";
import { uuid } from "../../../runtime/system/entropy.ts";
import { callTo, placesOf, recordsOf } from "../../nodes/places.ts";
import type { NamedWorkflow } from "../replay/replay.ts";
import type { StoredHead } from "../store/head.ts";

/** How long the owner has to respond, in ms. */
const TIMEOUT = 2_000;

/** The owners of one workflow's runs. */
export class ClaimOwners {
  readonly #workflow: NamedWorkflow;
  readonly #context: ResourceContext;

  constructor(workflow: NamedWorkflow, context: ResourceContext) {
    this.#workflow = workflow;
    this.#context = context;
  }

  /** Returns the `owner` for a new claim of this node: `UUID@ADDRESS`. Earlier releases only compare that text. */
  newOwner(): string {
    const address = this.#context.address();
    return uuid(this.#context.system.entropy) + (address === undefined ? "" : `@${address}`);
  }

  /** Asks the node that owns a run to read its head again. Never rejects: the next renewal of the lease is the fallback. */
  async notify({ id, head: { owner = "" } }: StoredHead): Promise<void> {
    const { caller, registry, log } = this.#context;
    const { service, member } = this.#workflow;
    const address = owner.replace(/^[^@]*@?/, "");
    if (address === "" || address === this.#context.address()) return;
    try {
      // Call only a registered node of the service, whatever address the store holds.
      const owning = placesOf(await recordsOf(registry, { service })).find(({ node }) =>
        node.address === address
      );
      if (owning === undefined) return;
      const request = { workflow: member, action: REREAD, id };
      await Array.fromAsync(
        caller.call(service, "Debug.Workflows", request, { ...callTo(owning.node), timeout: TIMEOUT }),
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
