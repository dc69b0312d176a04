/**
 * Runs commands for guests: clients of a sidecar, and people in a chat or on the dashboard. They share the mesh of the
 * command that serves them. They cannot use its files, set its flags, or call what is not exposed.
 *
 * @module
 */

import { randomBytes } from "node:crypto";
import { errorReason } from "../../runtime/model/errors.ts";
import { redactForCaller } from "../../runtime/system/redact.ts";
import type { CommandLine, ServiceOverrides } from "../process/command_line.ts";
import { errorForOutside, redactedError } from "../../web/gateway/outside_error.ts";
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
import { type Failure, failureOf, writeFailure } from "./errors.ts";
import { findMethod, memberOf } from "./services.ts";
import { toHex } from "../../runtime/util/bytes.ts";

/** What a guest may do, and with which mesh. */
export interface Guest {
  /** The command line of the sidecar or the bot. */
  readonly line: CommandLine;
  /** The methods that a guest may call. */
  readonly exposure: Exposure;
  /** Whether a guest may publish, register and deliver dead letters again. */
  readonly changes: boolean;
  /** Without `changes`: asks the guest to confirm a change, and to send the command again. */
  confirm?(what: string): void;
  /** Called with each method that the guest calls. @default {nothing} */
  calls?(called: { readonly record: ServiceRecord; readonly method: EndpointRecord }): void;
  /** Whether methods also need `changes`, unless they declare `readOnly`. @default {false} */
  readonly callsAreChanges?: boolean;
  /** Whether it gets errors as a caller from outside does, without the text of internal ones. @default {false} */
  readonly outside?: boolean;
  /** Metadata of its calls, which says who it is. @default {none} */
  readonly metadata?: Readonly<Record<string, string>>;
  /** Who publishes its events. @default {it is not known} */
  readonly publisher?: EventPublisher | undefined;
  /** Options of the service with which `subscribe` receives events. @default {{}} */
  readonly service?: ServiceOverrides;
  /** Receives errors that are bugs of muon. Guests do not get their text. */
  report(error: unknown): void;
}

/** Metadata that only muon and Go Micro set, such as `muon-account`. */
const INTERNAL = /^(?:x-)?(?:micro|muon)-/i;

/**
 * Runs a command. It never throws: errors go to `io.err`.
 *
 * @param args The command's name, then its words and flags.
 * @returns The exit code.
 */
export async function runAsGuest(args: readonly string[], given: Io, guest: Guest): Promise<number> {
  const [name = "", ...rest] = args;
  // Who gets no text of an error can pass its trace on to an operator.
  const trace = guest.outside ? toHex(randomBytes(16)) : undefined;
  const metadata = {
    ...guest.metadata,
    ...trace && { traceparent: `00-${trace}-${toHex(randomBytes(8))}-01` },
  };
  const io: Io = {
    ...given,
    json: given.json || rest.includes("--json"),
    guest: {
      method: (records, method) => exposedMethod(guest, { records, method }),
      metadata,
      publisher: guest.publisher,
    },
  };
  try {
    const entry = findCommand(name);
    if (entry?.remote !== true) {
      throw wrongUse(`The command ${name} cannot run here`, "run it without --proxy_address");
    }
    const { default: command } = await entry.load();
    await using line = guest.line.nested(rest, {
      flags: { ...COMMON_FLAGS, ...command.flags },
      service: guest.service ?? {},
    });
    const flags: CommandLine["flags"] = line.flags;
    checkCommonFlags(flags);
    const { changes = false } = command;
    if (typeof changes === "function" ? changes(flags, line.words) : changes) {
      allowChange(guest, `muon ${entry.name}`);
    }
    const forged = Object.keys(flags.metadata ?? {}).find((key) => INTERNAL.test(key));
    if (forged !== undefined) throw wrongUse(`Only muon sets the metadata ${forged}`, "leave it out");
    return await command.run(io, line);
  } catch (error) {
    return writeGuestFailure(error, io, {
      ...guest,
      trace: findCommand(name)?.name === "call" ? trace : undefined,
    });
  }
}

/**
 * Writes any error for a guest, and returns the exit code.
 *
 * @param guest `trace`: id of the trace of the call that has failed.
 */
export function writeGuestFailure(
  error: unknown,
  io: Io,
  guest: Guest & { readonly trace?: string | undefined },
): number {
  if (io.signal.aborted) return 130;
  const failure = failureOf(error);
  if (failure === undefined) guest.report(error);
  writeFailure(
    io,
    failure === undefined
      ? { detail: "internal error", next: "see the log of the sidecar, bot or dashboard", exitCode: 1 }
      : shown(failure, guest),
  );
  return failure?.exitCode ?? 1;
}

function shown(
  failure: Failure,
  { outside, trace }: Pick<Guest, "outside"> & { readonly trace?: string | undefined },
): Failure {
  if (failure.error === undefined) return { ...failure, detail: redactForCaller(failure.detail) };
  const { service } = failure.error.where;
  const error = outside && service !== undefined
    ? errorForOutside(failure.error, service)
    : redactedError(failure.error);
  const isHidden = trace !== undefined && errorReason(error) === "hidden";
  return { ...failure, error, detail: isHidden ? `internal error, trace ${trace}` : error.detail };
}

/**
 * Finds a method that a guest may call.
 *
 * @throws {CommandError} If there is no such method, or the guest may not call it.
 */
export function exposedMethod(
  guest: Guest,
  { records, method }: { readonly records: readonly ServiceRecord[]; readonly method: string },
): EndpointRecord {
  const service = records[0]!;
  const endpoint = findMethod(records, method);
  if (endpoint === undefined || !guest.exposure.allows(service, endpoint)) {
    throw new CommandError(`${service.name} ${method} is not exposed here`, {
      next: "--expose of the sidecar or bot names the methods that may be called",
      status: "permission_denied",
    });
  }
  if (guest.callsAreChanges && endpoint.metadata.readOnly !== "true") {
    allowChange(guest, `${service.name} ${memberOf(endpoint)}`);
  }
  guest.calls?.({ record: service, method: endpoint });
  return endpoint;
}

/**
 * Checks that a guest may change something.
 *
 * @param what The action, for the error.
 * @throws {CommandError} If not.
 */
export function allowChange({ changes, confirm }: Guest, what: string): void {
  if (changes) return;
  confirm?.(what);
  throw new CommandError(`${what} is not allowed here, because it may change something`, {
    next: "start the sidecar or bot with --allow_changes",
    status: "permission_denied",
  });
}
