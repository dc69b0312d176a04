/**
 * Retries a run from a program, or resumes it with a new key, in the way of `muon workflows`. There are no endpoints for that,
 * because gateways of earlier releases could expose them.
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
import type { OperatorRequest } from "./messages.ts";
import { refusesField } from "./request.ts";

/** A run of some service, and what to do with it. */
export interface NamedRun
  extends
    Pick<OperatorRequest<"retry" | "resume">, "action" | "noEffect">,
    Readonly<Record<"service" | "workflow" | "id", string>> {
  /** @default {the run belongs to no account} */
  readonly account: string | undefined;
}

const access: Resource<Pick<ResourceContext, "caller" | "registry" | "system">> = {
  name: "access to nodes",
  open: (context) => context,
};

/** Asks one node after the other, until a node responds that knows the action. */
export async function changeAsOperator(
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
    input: { exact: true, ...run, ...account !== undefined && { account } },
    signal,
  };
  let failure: unknown = new MuonError("unavailable", `${service} has no node`, { id: ERROR_ID });
  for (const place of placesOf(await recordsOf(registry, { service, signal }))) {
    try {
      return void await callAsOwner({ caller, system, timeout }, place, call);
    } catch (error) {
      const refusal = MuonError.from(error);
      const isTooOld = refusal.status === "invalid_argument" &&
        (refusal.id !== ERROR_ID || refusesField(refusal, "noEffect"));
      // A second node could renew a key that has taken effect meanwhile.
      const mayRepeat = isUnavailable(error) && (!run.noEffect || refusal.notProcessed);
      if (signal.aborted || !(mayRepeat || isTooOld)) throw error;
      failure = refusesField(refusal, "noEffect")
        ? ownError("unimplemented", `The nodes of ${service} are too old for noEffect`)
        : error;
    }
  }
  throw failure;
}
