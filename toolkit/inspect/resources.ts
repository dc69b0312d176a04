/**
 * Reads what a service uses: its settings, locks, buckets and other resources.
 *
 * @module
 */

import { isOnEdge } from "../../os/shared/registered_nodes.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type { CommandLine } from "../process/command_line.ts";
import { callAsOwner } from "../../os/shared/owner_call.ts";
import type { ResourceReport, ServiceRecord } from "../../plugin.ts";

/** The resources that one node of a service uses. */
export interface Usage {
  /** Version of the service. */
  readonly version: string;
  /** The id of the node that responded. Another node may have different environment variables or files. */
  readonly node?: string;
  /** The node's resources. */
  readonly resources: readonly ResourceReport[];
  /** The error, if no node could report its resources. */
  readonly error?: string;
}

/**
 * Reads a service's resources. Tries up to three of the record's nodes in turn, until one responds. Go Micro's nodes
 * are skipped, because they have no resources.
 *
 * @param only Prefixes of the names of the wanted resources, so that the checks of other resources do not run.
 */
export async function readResourceUsage(
  line: Pick<CommandLine, "caller" | "system">,
  record: ServiceRecord,
  signal: AbortSignal,
  only?: readonly string[],
): Promise<Usage> {
  const nodeAccess = { caller: await line.caller(), system: line.system };
  const { version } = record;
  let usage: Usage = { version, resources: [] };
  const nodes = record.nodes.filter((node) => node.metadata.server === "muon" && !isOnEdge(node));
  for (const node of nodes.slice(0, 3)) {
    try {
      const call = { endpoint: "Debug.Resources", input: only && { only }, signal };
      const { resources } = await callAsOwner<Usage>(nodeAccess, { record, node }, call);
      return { version, node: node.id, resources: resources.map(sanitizeReport) };
    } catch (error) {
      signal.throwIfAborted();
      usage = { version, resources: [], error: MuonError.from(error).detail };
    }
  }
  return usage;
}

/** Sanitizes a node's report, because any program can register as a node and respond with anything. */
function sanitizeReport({ name, problem, facts }: ResourceReport): ResourceReport {
  return {
    name: String(name),
    ...(problem === undefined ? {} : { problem: String(problem) }),
    facts: facts.map(({ name, value, note }) => ({
      name: String(name),
      value: String(value),
      ...(note === undefined ? {} : { note: String(note) }),
    })),
  };
}
