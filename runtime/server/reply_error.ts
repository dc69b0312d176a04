/**
 * The error that a caller gets if a handler fails.
 *
 * @module
 */

import { RefusedMessage } from "../broker/broker.ts";
import { typeOf } from "../codec/codec.ts";
import { DECLARED, type DeclaredDetail, declaredOf } from "../model/declared_detail.ts";
import { declaredWithoutData, shortDetails } from "../model/declared_without_data.ts";
import { setDetailType } from "../model/detail_types.ts";
import { errorReason, givenReason, isError, isOfCall, MuonError, withReason } from "../model/errors.ts";
import { hasUnknownOutcome, ownError, standingFor } from "../model/own_errors.ts";
import { declaredError, WITHOUT_METHOD } from "./declared_error.ts";
import type { TableEntry } from "./table.ts";

/**
 * Error texts for the caller if a call that the handler made fails. The log says which call it was, and why it failed.
 */
const INNER: Readonly<Record<"unavailable" | "deadline_exceeded" | "canceled" | "internal", string>> = {
  unavailable: "A service that this one depends on is unavailable",
  deadline_exceeded: "The time for the call is over",
  canceled: "The call was canceled",
  internal: "A call to another service failed",
};

/** Without the key, which a handler may have made of more than its input. */
const INVALID_KEY = "A key must be a text of 1 to 512 bytes without control characters";

type Served = Pick<TableEntry, "service" | "definition">;

/** Whether an error says only that a call that the handler made has failed. */
export function isOfInnerCall(error: MuonError): boolean {
  const reason = errorReason(error);
  return reason === "dependency_unavailable" || reason === "inner_call_failed" ||
    reason === "inner_outcome_unknown";
}

/**
 * Converts an error that a handler threw to the error that the caller gets.
 *
 * - If it has no `id`, the name of the service becomes its `id`.
 * - `notProcessed` is removed, because the handler did run.
 * - The `TypeError` for a text that cannot be a key becomes `invalid_argument`.
 * - If it comes from a call that the handler made, the caller only learns whether a retry may help. The exceptions are
 *   errors that this method declares, too, and the statuses in `passOn`.
 *
 * @param thrown What the handler threw.
 * @param from The endpoint, and whether the caller's own call is over.
 */
export function asReply(
  thrown: unknown,
  { entry, over }: { readonly entry: Served; readonly over: boolean },
): MuonError {
  const service = entry.service.name;
  let inner: keyof typeof INNER | undefined;
  try {
    const passed = passedOn(thrown, entry);
    if (passed !== undefined) return passed;
    if (!(thrown instanceof MuonError) && givenReason(thrown) === "invalid_key") {
      return ownError("invalid_argument", INVALID_KEY, { id: service, cause: thrown });
    }
    inner = declaredOf(thrown) === undefined ? innerStatus(thrown, over) : "internal";
  } catch {
    // The error throws when it is read. It is converted below, as far as possible.
  }
  if (inner !== undefined) {
    const reason = inner === "unavailable"
      ? "dependency_unavailable"
      : hasUnknownOutcome(thrown)
      ? "inner_outcome_unknown"
      : "inner_call_failed";
    return withReason(new MuonError(inner, INNER[inner], { id: service, cause: thrown }), reason);
  }
  const error = MuonError.from(thrown);
  if (error.id !== "muon" && !error.notProcessed) return error;
  const reply = new MuonError(error.status, error.detail, {
    id: error.id === "muon" ? service : error.id,
    code: error.code,
    where: error.where,
    cause: error,
    ...(error.details === undefined ? {} : { details: error.details }),
  });
  return withReason(reply, givenReason(error));
}

/** Lets transports send the details of an error as the messages that the endpoint's `.proto` files declare. */
export function typeDetails({ details = [] }: MuonError, { input, output }: Served["definition"]): void {
  for (const detail of details) {
    const encoder = typeOf(input)?.detailEncoder?.(detail?.type) ??
      typeOf(output)?.detailEncoder?.(detail?.type);
    if (encoder !== undefined) setDetailType(detail, encoder);
  }
}

/** Returns the reply if the method declares the error, or its service passes the status on. */
function passedOn(
  thrown: unknown,
  { service: { name: service, passOn }, definition: endpoint }: Served,
): MuonError | undefined {
  if (!(thrown instanceof MuonError)) return undefined;
  const declared = declaredOf(thrown);
  // If the method lacks an error of `declared`, `declaredError` says so.
  if (
    declared !== undefined &&
    (thrown.id === WITHOUT_METHOD || Object.hasOwn(endpoint.errors ?? {}, declared.type))
  ) {
    if (thrown.id === service && !isOfCall(thrown)) return thrown;
    try {
      const { transformedBy } = thrown.details!.find(({ type }) => type === DECLARED)!
        .value as DeclaredDetail;
      return declaredError({ ...declared, transformedBy }, { service, endpoint });
    } catch (misfit) {
      return new MuonError("internal", MuonError.from(misfit).detail, { id: service, cause: misfit });
    }
  }
  const name = declaredWithoutData(thrown);
  if (name !== undefined && Object.hasOwn(endpoint.errors ?? {}, name)) {
    const { status, message = name } = endpoint.errors![name]!;
    const detail = `${message} (its details were left out: they were too large for a transport)`;
    return new MuonError(status, detail, { id: service, cause: thrown, details: shortDetails(thrown)! });
  }
  // Otherwise no handler has responded: `not_found` would then mean a missing method.
  const isReply = isOfCall(thrown) ? thrown.answered && !thrown.notProcessed : declared !== undefined;
  if (!isReply || passOn?.includes(thrown.status) !== true) return undefined;
  const details = thrown.details?.filter(({ type }) => type !== DECLARED) ?? [];
  const options = { id: service, code: thrown.code, cause: thrown, ...details.length > 0 && { details } };
  return standingFor(thrown, new MuonError(thrown.status, thrown.detail, options));
}

/**
 * Returns the status for the caller if the error comes from a call that the handler made, or from several, as with
 * `Promise.any`. Returns `undefined` for other errors.
 */
function innerStatus(thrown: unknown, over: boolean): keyof typeof INNER | undefined {
  if (isOfCall(thrown)) {
    const { status } = thrown;
    // A retry would not help.
    if (thrown instanceof RefusedMessage) return "internal";
    if (status === "unavailable" || status === "resource_exhausted") return "unavailable";
    return over && (status === "deadline_exceeded" || status === "canceled") ? status : "internal";
  }
  if (!isError(thrown) || !("errors" in thrown) || !Array.isArray(thrown.errors)) return undefined;
  const [first, ...others] = thrown.errors.map((error) => innerStatus(error, over));
  return others.every((other) => other === first) ? first : "internal";
}
