/**
 * Retries a run from a program, in the way of `muon workflows`. There is no endpoint for it, because gateways of earlier releases
 * could expose such an endpoint.
 *
 * @module
 */

import type { CallOptions } from "../../../runtime/model/call.ts";
import type { Caller, Resource, ResourceContext } from "../../../runtime/model/context.ts";
import { MuonError } from "../../../runtime/model/errors.ts";
import { callAsOwner } from "../../nodes/owner_call.ts";
import { placesOf, recordsOf } from "../../nodes/places.ts";
import { isUnavailable } from "../../store/kv.ts";

/** A run of some service. */
export interface NamedRun extends Readonly<Record<"service" | "workflow" | "id", string>> {
  /** @default {the run belongs to no account} */
  readonly account: string | undefined;
}

const access: Resource<Pick<ResourceContext, "caller" | "registry" | "system">> = {
  name: "access to nodes",
  open: (context) => context,
};

/** Asks one node after the other, until a node responds that knows the action. */
export async function retryAsOperator(
  process: Pick<Caller, "use">,
  { service, account, ...run }: NamedRun,
  { signal = new AbortController().signal, timeout = 5_000 }: Pick<CallOptions, "signal" | "timeout"> = {},
): Promise<void> {
  const { caller, registry, system } = process.use(access);
  const call = {
    endpoint: "Debug.Workflows",
    input: { action: "retry", ...run, ...account !== undefined && { account } },
    signal,
  };
  let failure: unknown = new MuonError("unavailable", `${service} has no node`, { id: "muon.workflow" });
  for (const place of placesOf(await recordsOf(registry, { service, signal }))) {
    try {
      return void await callAsOwner({ caller, system, timeout }, place, call);
    } catch (error) {
      if (signal.aborted || !(isUnavailable(error) || MuonError.from(error).status === "invalid_argument")) {
        throw error;
      }
      failure = error;
    }
  }
  throw failure;
}
