/**
 * Errors for people: what failed, and what to do next.
 *
 * @module
 */

import { MuonError, StartError, UsageError } from "../../command_line.ts";
import type { Status } from "../../plugin.ts";
import { CommandError, type Io } from "./command.ts";
import { memberOfEndpoint } from "./services.ts";
import { jsonLine } from "./view/json.ts";
import { clean, styleOf } from "./view/style.ts";

/** An error as it is shown. */
export interface Failure {
  /** What failed. */
  readonly detail: string;
  /** What to do next. */
  readonly next: string;
  /** 2: the command line, a variable or a file is wrong, and nothing was sent. */
  readonly exitCode: 1 | 2;
  /** Its status, if it is not the error of a call. @default {"internal"} */
  readonly status?: Status;
  /** The error of a call, if it is one. */
  readonly error?: MuonError;
}

/**
 * What an error says, and what to do about it.
 *
 * @returns `undefined`, if it is a mistake in this program: its stack is wanted then.
 */
export function failureOf(thrown: unknown): Failure | undefined {
  if (thrown instanceof CommandError) {
    const { message: detail, next, exitCode, status } = thrown;
    return { detail, next, exitCode, status };
  }
  if (thrown instanceof UsageError) {
    return {
      detail: thrown.message.replace(/ See --help$/, ""),
      next: "muon help flags",
      exitCode: 2,
      status: "invalid_argument",
    };
  }
  if (thrown instanceof StartError) {
    return { detail: thrown.message, next: "muon help flags", exitCode: 1, status: "unavailable" };
  }
  if (!(thrown instanceof MuonError)) return undefined;
  return { detail: thrown.detail, next: nextOf(thrown), exitCode: 1, error: thrown };
}

function nextOf({ id, status, where: { service, endpoint } }: MuonError): string {
  if (id === "muon.registry") return "muon doctor";
  if (service === undefined) return status === "unavailable" ? "muon doctor" : "muon help";
  const method = endpoint === undefined ? service : `${service} ${memberOfEndpoint(endpoint)}`;
  switch (status) {
    case "unavailable":
      return `muon health ${service}`;
    case "deadline_exceeded":
      return `give it more time with --timeout 30s, or see how long its calls take: muon stats ${service}`;
    case "resource_exhausted":
      return `try again later: muon stats ${service} shows how many calls run`;
    case "internal":
    case "unknown":
    case "data_loss":
      return `muon logs ${service} --level warn`;
    case "unauthenticated":
      return "send a token: export MUON_AUTH_TOKEN=$(muon token ACCOUNT), or a certificate with --tls_cert_file";
    case "permission_denied":
      return "use an account or scopes with access: export MUON_AUTH_TOKEN=$(muon token ACCOUNT SCOPE...)";
    default:
      return `muon get ${method}`;
  }
}

/** Writes an error to stderr: for people, or as one JSON object. */
export function writeFailure(io: Io, { detail, next, status = "internal", error }: Failure): void {
  if (io.json) {
    const fields = error === undefined
      ? { id: "muon", code: new MuonError(status, detail).code, detail, status }
      : {
        id: error.id,
        code: error.code,
        detail,
        status: error.status,
        ...(error.details === undefined ? {} : { details: error.details }),
        where: error.where,
      };
    return io.err(`${jsonLine({ ...fields, next })}\n`);
  }
  const { red, dim } = styleOf(io);
  const lines = detail.split("\n").map(clean).join("\n       ");
  io.err(`${red("error")}  ${lines}\n${dim(`    → ${clean(next)}`)}\n`);
}

/** Writes an unexpected error with its stack, for a server that keeps running. */
export function reportBug(io: Pick<Io, "err">, error: unknown): void {
  io.err(`${error instanceof Error ? error.stack : String(error)}\n`);
}
