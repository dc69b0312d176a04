/**
 * The errors of all engines, and one rule for their statuses.
 *
 * @module
 */

import { isError, messageOf, MuonError, type Status, withReason } from "../model/errors.ts";

/** Why an operation on a server failed. */
export type Failure =
  /** The server cannot be reached, or cannot serve at the moment. */
  | "unreachable"
  /** A write was sent, but not confirmed. It may have happened, or may still happen. */
  | "unknown"
  /** The server refuses this process's password, token or key. */
  | "login"
  /** This process's account lacks a right. */
  | "denied"
  /** The server has no memory, disk or quota left. */
  | "full"
  /** The server's version or set-up does not allow the operation. */
  | "refused";

// A handler passes these errors on. As `unauthenticated` or `permission_denied`, they would blame its caller.
const STATUSES: Readonly<Record<Failure, Status>> = {
  unreachable: "unavailable",
  unknown: "unavailable",
  login: "failed_precondition",
  denied: "failed_precondition",
  full: "resource_exhausted",
  refused: "failed_precondition",
};

/** What OpenSSL, BoringSSL and rustls say of a response in plain text. */
const NO_TLS = /wrong.version.number|packet.length.too.long|InvalidContentType/i;

/** Options of {@link EngineError}. */
export interface EngineErrorOptions {
  /** Name of the engine: `Redis`. */
  readonly engine: string;
  /** Its servers, without secrets. */
  readonly servers: string;
  /** The original error. @default {none} */
  readonly cause?: unknown;
}

/** A failed operation on a server: `Redis at 10.0.0.2:6379: REASON`, with the id `muon.redis`. */
export class EngineError extends MuonError {
  /** Why it failed. It is not sent to other processes. */
  readonly failure: Failure;

  constructor(failure: Failure, reason: string, { engine, servers, cause }: EngineErrorOptions) {
    const why = NO_TLS.test(reason)
      ? "it does not seem to speak TLS on this port, and the address asks for TLS"
      : reason;
    const outcome = failure === "unknown"
      ? `${/[.?!]$/.test(why) ? "" : "."} It is unknown whether the write has happened`
      : "";
    super(STATUSES[failure], `${engine} at ${servers}: ${why}${outcome}`, {
      id: `muon.${engine.toLowerCase()}`,
      cause,
    });
    this.failure = failure;
    if (failure === "full") withReason(this, "engine_full");
  }
}

/** Tables are missing, and this process's account may not create them. */
export class MissingTablesError extends EngineError {
  /** @param advice The result of {@link creationAdvice}. */
  constructor(advice: string, options: EngineErrorOptions) {
    super(
      "denied",
      `tables are missing, and this account may not create them (${messageOf(options.cause)}). ${advice}`,
      options,
    );
  }
}

/** Returns why an operation failed, or `undefined` if the error is none of an engine. */
export function failureOf(error: unknown): Failure | undefined {
  return error instanceof MuonError ? (error as Partial<EngineError>).failure : undefined;
}

/** Returns advice for an error of a TLS connection, or `""`. The alert with which a server refuses a client is often lost. */
export function certificateAdvice(error: unknown): string {
  const { code, cause } = Object(error);
  const isCut = ["EPROTO", "EPIPE", "ECONNRESET"].includes(code ?? cause?.code);
  return isCut ? " (the server may demand a client certificate: --tls_cert_file)" : "";
}

/** Returns the message of an error's cause, if it has one: the errors of `fetch` say little themselves. */
export function reasonOf(error: unknown): string {
  const cause: unknown = Object(error).cause;
  return messageOf(isError(cause) && cause.message !== "" ? cause : error);
}

/**
 * Returns the advice for an account that may not create or change muon's tables.
 *
 * @param schema The quoted name of their schema in PostgreSQL.
 */
export function creationAdvice(part: string, dialect: "postgres" | "mysql", schema = "public"): string {
  const flag = schema === "public" ? "" : ` --schema ${schema}`;
  return `Let the owner of the database run the output of: muon sql ${part} --dialect ${dialect}${flag}`;
}
