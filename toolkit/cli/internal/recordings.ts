/**
 * Reads what nodes have recorded: calls, spans and log lines.
 *
 * @module
 */

import type { RecentRequest } from "../../../runtime/base/model/span.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { processesOf } from "../../../os/shared/registered_nodes.ts";
import {
  type NodeReadFailure,
  readRecordings as read,
  type Recording,
  unreadNodes,
} from "../../../os/shared/recordings.ts";
import type { NodeAccess } from "../../../os/shared/owner_call.ts";
import type { ServiceRecord } from "../../../plugin.ts";
import { CommandError, type COMMON_FLAGS, type Io } from "../command.ts";
import { writeNote } from "./errors.ts";

/** Returns the client, system and timeout that a command needs in order to query nodes. */
export async function nodeAccessOf(commandLine: CommandLine<typeof COMMON_FLAGS>): Promise<NodeAccess> {
  return { caller: await commandLine.mesh(), system: commandLine.system, timeout: commandLine.flags.timeout };
}

/**
 * Reads the recordings of all processes. The processes that cannot be read are reported on stderr.
 *
 * @throws {CommandError} If no process can be read.
 */
export async function readRecordings(
  commandLine: CommandLine<typeof COMMON_FLAGS>,
  records: readonly ServiceRecord[],
  { request, io }: { readonly request: RecentRequest; readonly io: Io },
): Promise<readonly Recording[]> {
  const recordings: Recording[] = [];
  const readFailures = await read(await nodeAccessOf(commandLine), records, {
    request,
    signal: io.signal,
    take: (recording) => recordings.push(recording),
  });
  reportUnreadNodes(io, readFailures, { all: readFailures.length === processesOf(records).length });
  // Sort by node id, because nodes respond in any order. Entries with the same time must appear in the same order in
  // every run.
  return recordings.sort((a, b) => a.node.id.localeCompare(b.node.id, "en"));
}

/**
 * Reports on stderr the nodes that could not be read. Nodes of Go Micro, which record nothing, are left out.
 *
 * @throws {CommandError} If `all` is true, which means that no node could be read.
 */
export function reportUnreadNodes(
  io: Io,
  readFailures: readonly NodeReadFailure[],
  { all: haveAllFailed = false }: { readonly all?: boolean } = {},
): void {
  const [firstFailure] = readFailures;
  if (haveAllFailed && firstFailure !== undefined) {
    const { record: { name: serviceName }, node: { id: nodeId }, error: { status, detail: errorMessage } } =
      firstFailure;
    throw new CommandError(`Cannot read from ${nodeId}: ${errorMessage}`, {
      status,
      next: status === "permission_denied"
        ? "run muon as the user who runs the service"
        : `muon health ${serviceName}`,
    });
  }
  for (const { node, error } of unreadNodes(readFailures)) {
    writeNote(io, `Cannot read from ${node}: ${error}`, "muon health");
  }
}
