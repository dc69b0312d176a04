/**
 * Runs commands for remote users: clients of a sidecar, and people in a chat or on the dashboard. Remote users share
 * the mesh of the command that serves them. They cannot use that command's files, set its flags, or call methods that
 * are not exposed.
 *
 * @module
 */

import { randomBytes } from "node:crypto";
import { errorReason } from "../../runtime/base/model/errors.ts";
import { redactForCaller } from "../../runtime/base/log/redact.ts";
import type { CommandLine, ServiceOverrides } from "../process/command_line.ts";
import { errorForOutside, redactedError } from "../../runtime/base/model/outside_error.ts";
import type { EndpointRecord, ServiceRecord } from "../../plugin.ts";
import type { Exposure } from "../../web/routing/exposure.ts";
import {
  checkCommonFlags,
  CommandError,
  COMMON_FLAGS,
  type EventPublisher,
  type Io,
  wrongUse,
} from "./command.ts";
import { findCommand } from "./commands.ts";
import { type Failure, failureOf, writeFailure } from "./internal/errors.ts";
import { findMethod, methodNameOf } from "./services.ts";
import { toHex } from "../../runtime/base/util/bytes.ts";

/** The permissions of a remote user, and the mesh in which the user's commands run. */
export interface RemoteUser {
  /** The command line of the sidecar or the bot. */
  readonly commandLine: CommandLine;
  /** The methods that the remote user may call. */
  readonly exposure: Exposure;
  /** Whether the remote user may make changes: publish, register and redeliver dead letters. */
  readonly mayMakeChanges: boolean;
  /**
   * Called for a change if `mayMakeChanges` is false. Asks the remote user to confirm the change, and to send the
   * command again.
   */
  askForConfirmation?(changeDescription: string): void;
  /** Called with each method that the remote user calls. @default {nothing} */
  onCall?(calledMethod: { readonly record: ServiceRecord; readonly method: EndpointRecord }): void;
  /**
   * Whether calling a method counts as a change, and so needs `mayMakeChanges`, unless the method declares `readOnly`.
   * @default {false}
   */
  readonly callsAreChanges?: boolean;
  /**
   * Whether the remote user is treated as an outside caller, who does not get the text of internal errors.
   * @default {false}
   */
  readonly isOutsideCaller?: boolean;
  /** Metadata that is added to the remote user's calls, to identify the user. @default {none} */
  readonly metadata?: Readonly<Record<string, string>>;
  /** The identity under which the remote user publishes events. @default {the user is not identified} */
  readonly publisher?: EventPublisher | undefined;
  /** Options of the service with which `subscribe` receives events. @default {{}} */
  readonly service?: ServiceOverrides;
  /** Receives errors that are bugs of muon. Remote users do not get the text of these errors. */
  reportBug(error: unknown): void;
}

/** Matches the metadata keys that only muon and Go Micro may set, such as `muon-account`. */
const INTERNAL_METADATA_KEY_PATTERN = /^(?:x-)?(?:micro|muon)-/i;

/**
 * Runs a command for a remote user. It never throws: errors go to `io.err`.
 *
 * @param args The command's name, then its words and flags.
 * @returns The exit code.
 */
export async function runAsRemoteUser(
  args: readonly string[],
  baseIo: Io,
  remoteUser: RemoteUser,
): Promise<number> {
  const [commandName = "", ...commandArgs] = args;
  // Create a trace id for an outside user. The user does not see the text of internal errors, but can give this id to
  // an operator.
  const traceId = remoteUser.isOutsideCaller ? toHex(randomBytes(16)) : undefined;
  const metadata = {
    ...remoteUser.metadata,
    ...traceId && { traceparent: `00-${traceId}-${toHex(randomBytes(8))}-01` },
  };
  const io: Io = {
    ...baseIo,
    json: baseIo.json || commandArgs.includes("--json"),
    guest: {
      method: (records, methodName) => exposedMethod(remoteUser, { records, method: methodName }),
      metadata,
      publisher: remoteUser.publisher,
    },
  };
  try {
    const commandEntry = findCommand(commandName);
    if (commandEntry?.remote !== true) {
      throw wrongUse(`The command ${commandName} cannot run here`, "run it without --proxy_address");
    }
    const { default: command } = await commandEntry.load();
    await using commandLine = remoteUser.commandLine.nested(commandArgs, {
      flags: { ...COMMON_FLAGS, ...command.flags },
      service: remoteUser.service ?? {},
    });
    const flags: CommandLine["flags"] = commandLine.flags;
    checkCommonFlags(flags);
    const { changes: commandMakesChanges = false } = command;
    if (
      typeof commandMakesChanges === "function"
        ? commandMakesChanges(flags, commandLine.words)
        : commandMakesChanges
    ) {
      checkChangeAllowed(remoteUser, `muon ${commandEntry.name}`);
    }
    const reservedMetadataKey = Object.keys(flags.metadata ?? {}).find((key) =>
      INTERNAL_METADATA_KEY_PATTERN.test(key)
    );
    if (reservedMetadataKey !== undefined) {
      throw wrongUse(`Only muon sets the metadata ${reservedMetadataKey}`, "leave it out");
    }
    return await command.run(io, commandLine);
  } catch (error) {
    return writeRemoteUserFailure(error, io, {
      ...remoteUser,
      trace: findCommand(commandName)?.name === "call" ? traceId : undefined,
    });
  }
}

/**
 * Writes any error in the format that a remote user may see, and returns the exit code.
 *
 * @param remoteUser The remote user. `trace` is the trace id of the failed call.
 */
export function writeRemoteUserFailure(
  error: unknown,
  io: Io,
  remoteUser: RemoteUser & { readonly trace?: string | undefined },
): number {
  if (io.signal.aborted) return 130;
  const failure = failureOf(error);
  if (failure === undefined) remoteUser.reportBug(error);
  writeFailure(
    io,
    failure === undefined
      ? { detail: "internal error", next: "see the log of the sidecar, bot or dashboard", exitCode: 1 }
      : redactFailure(failure, remoteUser),
  );
  return failure?.exitCode ?? 1;
}

function redactFailure(
  failure: Failure,
  { isOutsideCaller, trace: traceId }: Pick<RemoteUser, "isOutsideCaller"> & {
    readonly trace?: string | undefined;
  },
): Failure {
  if (failure.error === undefined) return { ...failure, detail: redactForCaller(failure.detail) };
  const { service: serviceName } = failure.error.where;
  const error = isOutsideCaller && serviceName !== undefined
    ? errorForOutside(failure.error, serviceName)
    : redactedError(failure.error);
  const isErrorTextHidden = traceId !== undefined && errorReason(error) === "hidden";
  return { ...failure, error, detail: isErrorTextHidden ? `internal error, trace ${traceId}` : error.detail };
}

/**
 * Finds a method, and checks that a remote user may call it.
 *
 * @throws {CommandError} If there is no such method, or the user may not call it.
 */
export function exposedMethod(
  remoteUser: RemoteUser,
  { records, method: methodName }: { readonly records: readonly ServiceRecord[]; readonly method: string },
): EndpointRecord {
  const serviceRecord = records[0]!;
  const endpoint = findMethod(records, methodName);
  if (endpoint === undefined || !isExposed(remoteUser.exposure, records, endpoint)) {
    throw new CommandError(`${serviceRecord.name} ${methodName} is not exposed here`, {
      next: "--expose of the sidecar or bot names the methods that may be called",
      status: "permission_denied",
    });
  }
  if (remoteUser.callsAreChanges && endpoint.metadata.readOnly !== "true") {
    checkChangeAllowed(remoteUser, `${serviceRecord.name} ${methodNameOf(endpoint)}`);
  }
  remoteUser.onCall?.({ record: serviceRecord, method: endpoint });
  return endpoint;
}

/** Whether a method is exposed. Its guards are compared with those of the other methods of its own version. */
export function isExposed(
  exposure: Exposure,
  records: readonly ServiceRecord[],
  method: EndpointRecord,
): boolean {
  return exposure.allows(records.find(({ endpoints }) => endpoints.includes(method)) ?? records[0]!, method);
}

/**
 * Checks that a remote user may make a change.
 *
 * @param changeDescription A description of the change, for the error message.
 * @throws {CommandError} If the user may not make changes.
 */
export function checkChangeAllowed(
  { mayMakeChanges, askForConfirmation }: RemoteUser,
  changeDescription: string,
): void {
  if (mayMakeChanges) return;
  askForConfirmation?.(changeDescription);
  throw new CommandError(`${changeDescription} is not allowed here, because it may change something`, {
    next: "start the sidecar or bot with --allow_changes",
    status: "permission_denied",
  });
}
