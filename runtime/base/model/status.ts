/**
 * The statuses of errors, and Go Micro's code for each status.
 *
 * @module
 */

/**
 * Status of an error: gRPC's status codes, spelt as in Connect.
 * Source: {@link https://connectrpc.com/docs/protocol#error-codes | Connect's error codes}.
 */
export type Status =
  | "canceled"
  | "unknown"
  | "invalid_argument"
  | "deadline_exceeded"
  | "not_found"
  | "already_exists"
  | "permission_denied"
  | "resource_exhausted"
  | "failed_precondition"
  | "aborted"
  | "out_of_range"
  | "unimplemented"
  | "internal"
  | "unavailable"
  | "data_loss"
  | "unauthenticated";

/**
 * The statuses in the order of gRPC's numbers: `STATUSES[n]` is the status with number `n + 1`.
 *
 * @example
 * ```ts
 * STATUSES[4]; // "not_found", which is gRPC's 5
 * ```
 */
export const STATUSES: readonly Status[] = [
  "canceled",
  "unknown",
  "invalid_argument",
  "deadline_exceeded",
  "not_found",
  "already_exists",
  "permission_denied",
  "resource_exhausted",
  "failed_precondition",
  "aborted",
  "out_of_range",
  "unimplemented",
  "internal",
  "unavailable",
  "data_loss",
  "unauthenticated",
];

const HTTP_CODE_BY_STATUS: Partial<Record<Status, number>> = {
  invalid_argument: 400,
  failed_precondition: 400,
  out_of_range: 400,
  unauthenticated: 401,
  permission_denied: 403,
  not_found: 404,
  deadline_exceeded: 408,
  already_exists: 409,
  aborted: 409,
  resource_exhausted: 429,
  canceled: 499,
  unimplemented: 501,
  unavailable: 503,
};

const STATUS_OF_CODE: Readonly<Record<number, Status>> = {
  400: "invalid_argument",
  401: "unauthenticated",
  403: "permission_denied",
  404: "not_found",
  405: "unimplemented",
  408: "deadline_exceeded",
  409: "aborted",
  429: "resource_exhausted",
  499: "canceled",
  501: "unimplemented",
  503: "unavailable",
  504: "deadline_exceeded",
};

/**
 * Returns Go Micro's code for a status; 500 if there is no special code.
 *
 * @example
 * ```ts
 * codeOf("not_found"); // 404
 * codeOf("data_loss"); // 500
 * ```
 */
export function codeOf(status: Status): number {
  return HTTP_CODE_BY_STATUS[status] ?? 500;
}

/**
 * Returns the status for a code of Go Micro; `internal` for an unknown code.
 *
 * @example
 * ```ts
 * statusOf(404); // "not_found"
 * statusOf(418); // "internal"
 * ```
 */
export function statusOf(code: number): Status {
  return STATUS_OF_CODE[code] ?? "internal";
}
