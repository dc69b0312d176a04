/**
 * Retries a run from a program, in the way of `muon workflows`. There is no endpoint for it, because gateways of earlier releases
 * could expose such an endpoint.
 *
 * @module
 */

import type { CallOptions } from "../../../runtime/model/call.ts";
import type { Caller, Resource, ResourceContext } from "../../../runtime/model/context.ts";
import { MuonError } from "../../../runtime/model/errors.ts";
import { ownError } from "../../../runtime/model/own_errors.ts";
import { callAsOwner } from "../../nodes/owner_call.ts";
import { placesOf, recordsOf } from "../../nodes/places.ts";
import { isUnavailable } from "../../store/kv.ts";
import { ERROR_ID } from "../replay/facts.ts";
import { RUN_ID } from "../schemas.ts";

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
  // Operators may give the stored id of a run of any account, but a program may have got its id from a user.
  if (!RUN_ID.accepts(run.id)) {
    throw ownError("invalid_argument", `The id of a run must be ${RUN_ID.expected}`);
  }
  const { caller, registry, system } = process.use(access);
  const call = {
    endpoint: "Debug.Workflows",
    input: { action: "retry", exact: true, ...run, ...account !== undefined && { account } },
    signal,
  };
  let failure: unknown = new MuonError("unavailable", `${service} has no node`, { id: ERROR_ID });
  for (const place of placesOf(await recordsOf(registry, { service, signal }))) {
    try {
      return void await callAsOwner({ caller, system, timeout }, place, call);
    } catch (error) {
      const { status, id } = MuonError.from(error);
      const isTooOld = status === "invalid_argument" && id !== ERROR_ID;
      if (signal.aborted || !(isUnavailable(error) || isTooOld)) throw error;
      failure = error;
    }
  }
  throw failure;
}
