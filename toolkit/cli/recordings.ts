/**
 * Reads what nodes have recorded: calls, spans and log lines.
 *
 * @module
 */

import type { RecentRequest } from "../../runtime/model/span.ts";
import type { CommandLine } from "../process/command_line.ts";
import { processesOf } from "../../os/nodes/places.ts";
import {
  readRecordings as read,
  type Recording,
  type Unread,
  unreadNodes,
} from "../../os/nodes/recordings.ts";
import type { NodeAccess } from "../../os/nodes/owner_call.ts";
import type { ServiceRecord } from "../../plugin.ts";
import { CommandError, type COMMON_FLAGS, type Io } from "./command.ts";
import { writeNote } from "./errors.ts";

/** Returns what a command needs to ask nodes. */
export async function accessOf(line: CommandLine<typeof COMMON_FLAGS>): Promise<NodeAccess> {
  return { caller: await line.mesh(), system: line.system, timeout: line.flags.timeout };
}

/**
 * Asks all processes for their records. Those that cannot be read are named on stderr.
 *
 * @throws {CommandError} If none can be read.
 */
export async function readRecordings(
  line: CommandLine<typeof COMMON_FLAGS>,
  records: readonly ServiceRecord[],
  { request, io }: { readonly request: RecentRequest; readonly io: Io },
): Promise<readonly Recording[]> {
  const found: Recording[] = [];
  const failures = await read(await accessOf(line), records, {
    request,
    signal: io.signal,
    take: (part) => found.push(part),
  });
  reportUnread(io, failures, { all: failures.length === processesOf(records).length });
  // Nodes respond in any order. Entries with the same time must not change places between two runs.
  return found.sort((a, b) => a.node.id.localeCompare(b.node.id, "en"));
}

/**
 * Names the nodes that could not be read on stderr. Nodes of Go Micro, which record nothing, are left out.
 *
 * @throws {CommandError} If `all` could not be read.
 */
export function reportUnread(io: Io, failures: readonly Unread[], { all }: { readonly all: boolean }): void {
  const [first] = failures;
  if (all && first !== undefined) {
    const { record: { name }, node: { id }, error: { status, detail } } = first;
    throw new CommandError(`Cannot read from ${id}: ${detail}`, {
      status,
      next: status === "permission_denied"
        ? "run muon as the user who runs the service"
        : `muon health ${name}`,
    });
  }
  for (const { node, error } of unreadNodes(failures)) {
    writeNote(io, `Cannot read from ${node}: ${error}`, "muon health");
  }
}
