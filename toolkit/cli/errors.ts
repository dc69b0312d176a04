/**
 * Presents errors to the user: what failed, and what to do next.
 *
 * @module
 */

import { errorReason, MuonError } from "../../runtime/model/errors.ts";
import { UsageError } from "../../runtime/config/usage_error.ts";
import { redactForCaller } from "../../runtime/system/redact.ts";
import { StartError } from "../../runtime/system/start_error.ts";
import { pathOf } from "../../runtime/transport/http/paths.ts";
import type { Status } from "../../plugin.ts";
import { declaredOf } from "../../runtime/model/declared_detail.ts";
import { CommandError, type Io, WORKER_COMMANDS } from "./command.ts";
import type { CommandFlags } from "./global_flags.ts";
import { memberOfEndpoint } from "./services.ts";
import { jsonLine, jsonText } from "./view/json.ts";
import { sanitize, styleOf } from "./view/style.ts";

/** An error, prepared for display to the user. */
export interface Failure {
  /** A description of what failed. */
  readonly detail: string;
  /** Advice on what the user should do next. */
  readonly next: string;
  /** The exit code. 2 means that the command line, a variable or a file is wrong, and that nothing was sent. */
  readonly exitCode: 1 | 2;
  /** The failure's status, used if `error` is not set. @default {"internal"} */
  readonly status?: Status;
  /** The original error, if the failure comes from a call. */
  readonly error?: MuonError;
}

/**
 * Converts a thrown error into a message, with advice on what to do next.
 *
 * @param command The command that failed, and the flags that its help lists.
 * @returns `undefined` if the error is a bug in this program. The caller should then show its stack.
 */
export function failureOf(thrown: unknown, command?: CommandFlags): Failure | undefined {
  if (thrown instanceof CommandError) {
    const { message: detail, next, exitCode, status } = thrown;
    return { detail, next, exitCode, status };
  }
  if (thrown instanceof UsageError) {
    return {
      detail: thrown.message.replace(/ See --help$/, ""),
      next: helpCommandFor(thrown, command),
      exitCode: 2,
      status: "invalid_argument",
    };
  }
  if (thrown instanceof StartError) {
    if (thrown.cause instanceof UsageError) return failureOf(thrown.cause, command);
    return {
      detail: thrown.message,
      next: helpCommandFor(thrown, command),
      exitCode: 1,
      status: "unavailable",
    };
  }
  if (!(thrown instanceof MuonError)) return undefined;
  // Unwrap a `CommandError`, because a call wraps any error of its input stream.
  if (thrown.cause instanceof CommandError) return failureOf(thrown.cause);
  return { detail: thrown.detail, next: adviceOf(thrown, command), exitCode: 1, error: thrown };
}

/** Describes an error that {@link failureOf} does not recognize, including the stack that a bug report needs. */
export function bugFailureOf(thrown: unknown): Failure {
  const stackFrames = thrown instanceof Error ? thrown.stack?.match(/^ +at .*/gm) ?? [] : [];
  return {
    detail: [`Unexpected error: ${String(thrown)}`, ...stackFrames].join("\n"),
    next:
      "this may be a bug in muon or a plugin: report it with these lines and the output of muon version --json",
    exitCode: 1,
  };
}

/** Returns the help command that documents the flag that an error message mentions. */
function helpCommandFor(error: Error, command: CommandFlags | undefined): string {
  const flag = /--(\w+)/.exec(error.message)?.[1] ?? "";
  if (flag === "worker" && errorReason(error) === "unknown_flag") {
    return `only ${WORKER_COMMANDS.join(", ")} take --worker`;
  }
  const isCommandFlag = command !== undefined &&
    (command.flags.includes(flag) || errorReason(error) === "unknown_flag");
  return `muon help ${isCommandFlag ? command.name : "flags"}`;
}

function adviceOf(error: MuonError, command: CommandFlags | undefined): string {
  const { id, status, cause, where: { service, endpoint } } = error;
  if (id === "muon.registry") return "muon doctor";
  if (service === undefined) {
    return status === "unavailable" ? "muon doctor" : `muon help ${command?.name ?? ""}`.trim();
  }
  const methodLabel = endpoint === undefined ? service : `${service} ${memberOfEndpoint(endpoint)}`;
  const isPlain404 = errorReason(error) === "plain_not_found" ||
    cause instanceof MuonError && cause.code === 404;
  if (id === "muon.http" && isPlain404 && endpoint !== undefined) {
    return `check the method's name, and that the program serves POST ${pathOf({ service, endpoint })}`;
  }
  if (declaredOf(error) !== undefined) return `muon get ${methodLabel}`;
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
      if (endpoint?.startsWith("Debug.")) return "run muon as the user who runs the service";
      return "use an account or scopes with access: export MUON_AUTH_TOKEN=$(muon token ACCOUNT SCOPE...)";
    case "unimplemented":
      return `muon get ${service}`;
    default:
      return `muon get ${methodLabel}`;
  }
}

/** Writes an error to stderr, as text for people or as one JSON object. */
export function writeFailure(io: Io, { detail: rawDetail, next, status = "internal", error }: Failure): void {
  // Redact the message, because errors quote their arguments, which may be addresses with credentials.
  const detail = redactForCaller(rawDetail);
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
  const detailText = withDeclaredError(detail, error).split("\n").map(sanitize).join("\n       ");
  io.err(`${red("error")}  ${detailText}\n${dim(`    → ${sanitize(next)}`)}\n`);
}

/** Adds the name, the status and the data to the text of a declared error. */
function withDeclaredError(detail: string, error: MuonError | undefined): string {
  const declaredError = declaredOf(error);
  if (declaredError === undefined) return detail;
  const { type, data } = declaredError;
  const heading = `${type} (${error!.status})${detail === type ? "" : `: ${detail}`}`;
  return data === undefined ? heading : `${heading}\n${jsonText(data)}`;
}

/** Writes an unexpected error with its stack, for a server that keeps running. */
export function reportBug(io: Io, error: unknown): void {
  writeFailure(io, bugFailureOf(error));
}

/** Writes a notice to stderr, with optional advice on what to do next, as text for people or as one JSON object. */
export function writeNote(io: Io, note: string, next?: string): void {
  if (io.json) io.err(`${jsonLine({ note, next })}\n`);
  else io.err(`${sanitize(note)}\n${next === undefined ? "" : `    → ${sanitize(next)}\n`}`);
}
