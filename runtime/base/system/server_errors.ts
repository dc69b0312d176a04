/**
 * The error types of all engines, and the shared mapping from a kind of failure to a status.
 *
 * @module
 */

import { errorReason, isError, messageOf, MuonError, type Status, withReason } from "../model/errors.ts";

/** Why an operation on a server failed. */
export type EngineFailure =
  /** The server cannot be reached, or cannot serve at the moment. */
  | "unreachable"
  /** A write was sent, but not confirmed. It may have happened, or may still happen. */
  | "unknown"
  /** The server refuses this process's password, token or key. */
  | "login"
  /** This process's account lacks a permission. */
  | "denied"
  /** The server has no memory, disk or quota left. */
  | "full"
  /** The server's version or set-up does not allow the operation. */
  | "refused";

// Login and permission failures map to `failed_precondition`. A handler passes these errors on to its caller, and
// `unauthenticated` or `permission_denied` would wrongly blame that caller.
const STATUS_BY_FAILURE: Readonly<Record<EngineFailure, Status>> = {
  unreachable: "unavailable",
  unknown: "unavailable",
  login: "failed_precondition",
  denied: "failed_precondition",
  full: "resource_exhausted",
  refused: "failed_precondition",
};

/** Matches the errors of OpenSSL, BoringSSL and rustls when a server responds in plain text instead of TLS. */
const PLAIN_TEXT_RESPONSE_ERROR = /wrong.version.number|packet.length.too.long|InvalidContentType/i;

/** Options of {@link EngineError}. */
export interface EngineErrorOptions {
  /** Name of the engine: `Redis`. */
  readonly engine: string;
  /** The addresses of the servers, without secrets. */
  readonly servers: string;
  /** The original error. @default {none} */
  readonly cause?: unknown;
}

/** A failed operation on a server: `Redis at 10.0.0.2:6379: REASON`, with the id `muon.redis`. */
export class EngineError extends MuonError {
  /** The kind of failure. This field is not sent to other processes. */
  readonly failure: EngineFailure;

  constructor(failure: EngineFailure, reason: string, { engine, servers, cause }: EngineErrorOptions) {
    const explanation = PLAIN_TEXT_RESPONSE_ERROR.test(reason)
      ? "it does not seem to speak TLS on this port, and the address asks for TLS"
      : reason;
    const outcomeText = failure === "unknown"
      ? `${/[.?!]$/.test(explanation) ? "" : "."} It is unknown whether the write has happened`
      : "";
    super(STATUS_BY_FAILURE[failure], `${engine} at ${servers}: ${explanation}${outcomeText}`, {
      id: `muon.${engine.toLowerCase()}`,
      cause,
    });
    this.failure = failure;
    if (failure === "full") withReason(this, "engine_full");
  }
}

/** Tables are missing, and this process's account may not create them. */
export class MissingTablesError extends EngineError {
  /** @param advice The result of {@link tableCreationAdvice}. */
  constructor(advice: string, options: EngineErrorOptions) {
    super(
      "denied",
      `tables are missing, and this account may not create them (${messageOf(options.cause)}). ${advice}`,
      options,
    );
  }
}

/** Returns why an operation failed, or `undefined` if the error is not an engine error. */
export function failureOf(error: unknown): EngineFailure | undefined {
  return error instanceof MuonError ? (error as Partial<EngineError>).failure : undefined;
}

/** Whether an error means that a server cannot be reached at the moment, so that waiting may help. */
export function isServerDown(error: unknown): boolean {
  return errorReason(error) === "server_down" ||
    error instanceof MuonError && (error.status === "unavailable" || error.status === "deadline_exceeded");
}

/** Whether the other side has cut a connection. Bun reports `EBADF` for a write after a TLS alert. */
export function isConnectionCut(error: unknown): boolean {
  const { code, cause } = Object(error);
  return ["EPROTO", "EPIPE", "ECONNRESET", "EBADF"].includes(code ?? cause?.code);
}

/**
 * Returns a hint about client certificates if a TLS connection was cut, or else `""`. The hint is needed because the
 * TLS alert with which a server refuses a client is often lost.
 */
export function certificateAdvice(error: unknown): string {
  return isConnectionCut(error) ? " (the server may demand a client certificate: --tls_cert_file)" : "";
}

/**
 * Returns the message of an error's cause, or the error's own message if there is no cause. The cause is preferred
 * because the errors of `fetch` say little themselves.
 */
export function reasonOf(error: unknown): string {
  const cause: unknown = Object(error).cause;
  return messageOf(isError(cause) && cause.message !== "" ? cause : error);
}

/**
 * Returns the advice for an account that may not create or change muon's tables.
 *
 * @param schema The quoted name of the PostgreSQL schema that contains the tables.
 */
export function tableCreationAdvice(part: string, dialect: "postgres" | "mysql", schema = "public"): string {
  const schemaFlag = dialect !== "postgres" ? "" : ` --schema ${schema}`;
  return `Let the owner of the database run the output of: muon sql ${part} --dialect ${dialect}${schemaFlag}`;
}
