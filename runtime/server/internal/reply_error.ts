/**
 * The error that a caller gets if a handler fails.
 *
 * @module
 */

import { RefusedMessage } from "../../broker/broker.ts";
import { typeOf } from "../../codec/codec.ts";
import { DECLARED_ERROR_DETAIL, type DeclaredDetail, declaredOf } from "../../base/model/declared_detail.ts";
import { nameOfDeclaredErrorWithoutData, shortDetails } from "../../base/model/declared_without_data.ts";
import { setDetailEncoder } from "../../base/model/detail_types.ts";
import { errorReason, isError, isOfCall, MuonError, withReason } from "../../base/model/errors.ts";
import { hasUnknownOutcome, ownError, withOriginOf } from "../../base/model/own_errors.ts";
import { declaredError, UNBOUND_DECLARED_ERROR_ID } from "./declared_error.ts";
import type { TableEntry } from "./table.ts";

/**
 * Error texts for the caller if a call that the handler made fails. The log says which call it was, and why it failed.
 */
const INNER_CALL_MESSAGES: Readonly<
  Record<"unavailable" | "deadline_exceeded" | "canceled" | "internal", string>
> = {
  unavailable: "A service that this one depends on is unavailable",
  deadline_exceeded: "The time for the call is over",
  canceled: "The call was canceled",
  internal: "A call to another service failed",
};

/**
 * The message for an invalid key. It does not include the key, because a handler may have built the key from more than
 * the caller's input.
 */
const INVALID_KEY_MESSAGE = "A key must be a text of 1 to 512 bytes without control characters";

type ServedEndpoint = Pick<TableEntry, "service" | "definition">;

/** Whether an error reports only that an inner call has failed: a call that the handler made to another service. */
export function isOfInnerCall(error: MuonError): boolean {
  const reason = errorReason(error);
  return reason === "dependency_unavailable" || reason === "inner_call_failed" ||
    reason === "inner_outcome_unknown";
}

/**
 * Converts an error that a handler threw to the error that the caller gets.
 *
 * - If the error has no `id`, the name of the service becomes its `id`.
 * - `notProcessed` is removed, because the handler did run.
 * - The `TypeError` for a string that is not a valid key becomes `invalid_argument`.
 * - If the error comes from a call that the handler made, the caller learns only whether a retry may help. The
 *   exceptions are errors that this method also declares, the statuses in `passOn`, and a run that has ended or refuses an ask.
 *
 * @param thrown What the handler threw.
 * @param from The endpoint, and whether the caller's own call is over.
 */
export function asReply(
  thrown: unknown,
  { entry, over }: { readonly entry: ServedEndpoint; readonly over: boolean },
): MuonError {
  const service = entry.service.name;
  let innerCallStatus: keyof typeof INNER_CALL_MESSAGES | undefined;
  try {
    const passedOnError = errorToPassOn(thrown, entry);
    if (passedOnError !== undefined) return passedOnError;
    if (!(thrown instanceof MuonError) && errorReason(thrown) === "invalid_key") {
      return ownError("invalid_argument", INVALID_KEY_MESSAGE, { id: service, cause: thrown });
    }
    innerCallStatus = declaredOf(thrown) === undefined ? innerStatus(thrown, over) : "internal";
  } catch {
    // Reading the thrown value has thrown. The code below converts it as far as possible.
  }
  if (innerCallStatus !== undefined) {
    const reason = innerCallStatus === "unavailable"
      ? "dependency_unavailable"
      : hasUnknownOutcome(thrown)
      ? "inner_outcome_unknown"
      : "inner_call_failed";
    return withReason(
      new MuonError(innerCallStatus, INNER_CALL_MESSAGES[innerCallStatus], { id: service, cause: thrown }),
      reason,
    );
  }
  const error = MuonError.from(thrown);
  if (error.id !== "muon" && !error.notProcessed) return error;
  const replyError = new MuonError(error.status, error.detail, {
    id: error.id === "muon" ? service : error.id,
    code: error.code,
    where: error.where,
    cause: error,
    ...(error.details === undefined ? {} : { details: error.details }),
  });
  return withReason(replyError, errorReason(error));
}

/** Lets transports send the details of an error as the messages that the endpoint's `.proto` files declare. */
export function attachDetailTypes(
  { details = [] }: MuonError,
  { input, output }: ServedEndpoint["definition"],
): void {
  for (const detail of details) {
    const encoder = typeOf(input)?.detailEncoder?.(detail?.type) ??
      typeOf(output)?.detailEncoder?.(detail?.type);
    if (encoder !== undefined) setDetailEncoder(detail, encoder);
  }
}

/**
 * Returns the error for the caller if the method declares the thrown error, or if the service lists its status in
 * `passOn`. Otherwise returns `undefined`.
 */
function errorToPassOn(
  thrown: unknown,
  { service: { name: service, passOn }, definition: endpoint }: ServedEndpoint,
): MuonError | undefined {
  if (!(thrown instanceof MuonError)) return undefined;
  const declared = declaredOf(thrown);
  // Also enter for an error from `declared` that the method does not declare, so that `declaredError` reports the
  // mistake.
  if (
    declared !== undefined &&
    (thrown.id === UNBOUND_DECLARED_ERROR_ID || Object.hasOwn(endpoint.errors ?? {}, declared.type))
  ) {
    if (thrown.id === service && !isOfCall(thrown)) return thrown;
    try {
      const { transformedBy } = thrown.details!.find(({ type }) => type === DECLARED_ERROR_DETAIL)!
        .value as DeclaredDetail;
      return declaredError({ ...declared, transformedBy }, { service, endpoint });
    } catch (declarationError) {
      return new MuonError("internal", MuonError.from(declarationError).detail, {
        id: service,
        cause: declarationError,
      });
    }
  }
  const name = nameOfDeclaredErrorWithoutData(thrown);
  if (name !== undefined && Object.hasOwn(endpoint.errors ?? {}, name)) {
    const { status, message = name } = endpoint.errors![name]!;
    const detail = `${message} (its details were left out: they were too large for a transport)`;
    return new MuonError(status, detail, { id: service, cause: thrown, details: shortDetails(thrown)! });
  }
  // Pass a status on only if a handler has responded with it. Otherwise `not_found`, for example, would mean a missing
  // method.
  const isHandlerResponse = isOfCall(thrown)
    ? thrown.answered && !thrown.notProcessed
    : declared !== undefined;
  if (!isHandlerResponse) return undefined;
  if (passOn?.includes(thrown.status) !== true) {
    // A run may go on at any moment, so a handler cannot avoid these errors. Their texts stay here, because they have the run's id.
    const reason = errorReason(thrown);
    if (reason !== "run_ended" && reason !== "run_not_waiting") return undefined;
    const text = reason === "run_ended" ? "The run has ended" : "The run does not wait for this signal";
    return ownError(thrown.status, text, { id: service, cause: thrown });
  }
  const details = thrown.details?.filter(({ type }) => type !== DECLARED_ERROR_DETAIL) ?? [];
  const options = { id: service, code: thrown.code, cause: thrown, ...details.length > 0 && { details } };
  return withOriginOf(thrown, new MuonError(thrown.status, thrown.detail, options));
}

/**
 * Returns the status for the caller if the error comes from a call that the handler made, or from several, as with
 * `Promise.any`. Returns `undefined` for other errors.
 */
function innerStatus(thrown: unknown, over: boolean): keyof typeof INNER_CALL_MESSAGES | undefined {
  if (isOfCall(thrown)) {
    const { status } = thrown;
    // Report a refused message as `internal`, because a retry would not help.
    if (thrown instanceof RefusedMessage) return "internal";
    if (status === "unavailable" || status === "resource_exhausted") return "unavailable";
    return over && (status === "deadline_exceeded" || status === "canceled") ? status : "internal";
  }
  if (!isError(thrown) || !("errors" in thrown) || !Array.isArray(thrown.errors)) return undefined;
  const [firstStatus, ...otherStatuses] = thrown.errors.map((error) => innerStatus(error, over));
  return otherStatuses.every((other) => other === firstStatus) ? firstStatus : "internal";
}
