/**
 * Presents errors to the user: what failed, and what to do next.
 *
 * @module
 */

import { errorReason, MuonError } from "../../../runtime/base/model/errors.ts";
import { UsageError } from "../../../runtime/config/values.ts";
import { redactForCaller } from "../../../runtime/base/log/redact.ts";
import { StartError } from "../../../runtime/base/system/start_error.ts";
import { pathOf } from "../../../runtime/transport/http/paths.ts";
import type { Status } from "../../../plugin.ts";
import { declaredOf } from "../../../runtime/base/model/declared_detail.ts";
import { CommandError, type Io, WORKER_COMMANDS } from "../command.ts";
import type { CommandFlags } from "./global_flags.ts";
import { methodNameOfEndpoint } from "../services.ts";
import { jsonLine, jsonText } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";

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
export function failureOf(thrownError: unknown, command?: CommandFlags): Failure | undefined {
  if (thrownError instanceof CommandError) {
    const { message: errorMessage, next: advice, exitCode, status } = thrownError;
    return { detail: errorMessage, next: advice, exitCode, status };
  }
  if (thrownError instanceof UsageError) {
    return {
      detail: thrownError.message.replace(/ See --help$/, ""),
      next: helpCommandFor(thrownError, command),
      exitCode: 2,
      status: "invalid_argument",
    };
  }
  if (thrownError instanceof StartError) {
    if (thrownError.cause instanceof UsageError) return failureOf(thrownError.cause, command);
    return {
      detail: thrownError.message,
      next: helpCommandFor(thrownError, command),
      exitCode: 1,
      status: "unavailable",
    };
  }
  if (!(thrownError instanceof MuonError)) return undefined;
  // Unwrap a `CommandError`, because a call wraps any error of its input stream.
  if (thrownError.cause instanceof CommandError) return failureOf(thrownError.cause);
  return {
    detail: thrownError.detail,
    next: adviceOf(thrownError, command),
    exitCode: 1,
    error: thrownError,
  };
}

/** Describes an error that {@link failureOf} does not recognize, including the stack that a bug report needs. */
export function bugFailureOf(thrownError: unknown): Failure {
  const stackFrames = thrownError instanceof Error ? thrownError.stack?.match(/^ +at .*/gm) ?? [] : [];
  return {
    detail: [`Unexpected error: ${String(thrownError)}`, ...stackFrames].join("\n"),
    next:
      "this may be a bug in muon or a plugin: report it with these lines and the output of muon version --json",
    exitCode: 1,
  };
}

/** Returns the help command that documents the flag that an error message mentions. */
function helpCommandFor(error: Error, command: CommandFlags | undefined): string {
  const mentionedFlagName = /--(\w+)/.exec(error.message)?.[1] ?? "";
  if (mentionedFlagName === "worker" && errorReason(error) === "unknown_flag") {
    return `only ${WORKER_COMMANDS.join(", ")} take --worker`;
  }
  const isCommandFlag = command !== undefined &&
    (command.flags.includes(mentionedFlagName) || errorReason(error) === "unknown_flag");
  return `muon help ${isCommandFlag ? command.name : "flags"}`;
}

function adviceOf(error: MuonError, command: CommandFlags | undefined): string {
  const { id: errorSourceId, status, cause, where: { service: serviceName, endpoint } } = error;
  if (errorSourceId === "muon.registry") return "muon doctor";
  if (serviceName === undefined) {
    return status === "unavailable" ? "muon doctor" : `muon help ${command?.name ?? ""}`.trim();
  }
  const methodLabel = endpoint === undefined
    ? serviceName
    : `${serviceName} ${methodNameOfEndpoint(endpoint)}`;
  const isPlain404 = errorReason(error) === "plain_not_found" ||
    cause instanceof MuonError && cause.code === 404;
  if (errorSourceId === "muon.http" && isPlain404 && endpoint !== undefined) {
    return `either the program's handler has found nothing, or the program does not serve POST ${
      pathOf({ service: serviceName, endpoint })
    }`;
  }
  if (declaredOf(error) !== undefined) return `muon get ${methodLabel}`;
  switch (status) {
    case "unavailable":
      return `muon health ${serviceName}`;
    case "deadline_exceeded":
      return `give it more time with --timeout 30s, or see how long its calls take: muon stats ${serviceName}`;
    case "resource_exhausted":
      return `try again later: muon stats ${serviceName} shows how many calls run`;
    case "internal":
    case "unknown":
    case "data_loss":
      return `muon logs ${serviceName} --level warn`;
    case "unauthenticated":
      return "send a token: export MUON_AUTH_TOKEN=$(muon token ACCOUNT), or a certificate with --tls_cert_file";
    case "permission_denied":
      if (endpoint?.startsWith("Debug.")) return "run muon as the user who runs the service";
      return "use an account or scopes with access: export MUON_AUTH_TOKEN=$(muon token ACCOUNT SCOPE...)";
    case "unimplemented":
      return `muon get ${serviceName}`;
    default:
      return `muon get ${methodLabel}`;
  }
}

/** Writes an error to stderr, as text for people or as one JSON object. */
export function writeFailure(
  io: Io,
  { detail: unredactedMessage, next: advice, status = "internal", error }: Failure,
): void {
  // Redact the message, because errors quote their arguments, which may be addresses with credentials.
  const errorMessage = redactForCaller(unredactedMessage);
  if (io.json) {
    const jsonErrorFields = error === undefined
      ? { id: "muon", code: new MuonError(status, errorMessage).code, detail: errorMessage, status }
      : {
        id: error.id,
        code: error.code,
        detail: errorMessage,
        status: error.status,
        ...(error.details === undefined ? {} : { details: error.details }),
        where: error.where,
      };
    return io.err(`${jsonLine({ ...jsonErrorFields, next: advice })}\n`);
  }
  const { red, dim } = styleOf(io);
  const detailText = withDeclaredError(errorMessage, error).split("\n").map(sanitize).join("\n       ");
  io.err(`${red("error")}  ${detailText}\n${dim(`    → ${sanitize(advice)}`)}\n`);
}

/** Adds the name, the status and the data to the text of a declared error. */
function withDeclaredError(errorMessage: string, error: MuonError | undefined): string {
  const declaredError = declaredOf(error);
  if (declaredError === undefined) return errorMessage;
  const { type: errorTypeName, data } = declaredError;
  const heading = `${errorTypeName} (${error!.status})${
    errorMessage === errorTypeName ? "" : `: ${errorMessage}`
  }`;
  return data === undefined ? heading : `${heading}\n${jsonText(data)}`;
}

/** Writes an unexpected error with its stack, for a server that keeps running. */
export function reportBug(io: Io, error: unknown): void {
  writeFailure(io, bugFailureOf(error));
}

/** Writes a notice to stderr, with optional advice on what to do next, as text for people or as one JSON object. */
export function writeNote(io: Io, noticeText: string, advice?: string): void {
  if (io.json) io.err(`${jsonLine({ note: noticeText, next: advice })}\n`);
  else io.err(`${sanitize(noticeText)}\n${advice === undefined ? "" : `    → ${sanitize(advice)}\n`}`);
}
