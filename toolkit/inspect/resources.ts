/**
 * Reads what a service uses: its settings, locks, buckets and other resources.
 *
 * @module
 */

import { isOnEdge } from "../../os/nodes/places.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { CommandLine } from "../process/command_line.ts";
import { callAsOwner } from "../../os/nodes/owner_call.ts";
import type { ResourceReport, ServiceRecord } from "../../plugin.ts";

/** What one node of a service uses. */
export interface Usage {
  /** Version of the service. */
  readonly version: string;
  /** Id of the node that responded. Another node may have other variables or files. */
  readonly node?: string;
  /** Its resources. */
  readonly resources: readonly ResourceReport[];
  /** Why no node shows them. */
  readonly error?: string;
}

/**
 * Asks up to three nodes of a record, one after the other, until one responds. Nodes of Go Micro use nothing.
 *
 * @param only The beginnings of the wanted resources' names, so that the checks of other resources do not run. Nodes of
 * earlier releases ignore it.
 */
export async function readUsage(
  line: Pick<CommandLine, "caller" | "system">,
  record: ServiceRecord,
  signal: AbortSignal,
  only?: readonly string[],
): Promise<Usage> {
  const access = { caller: await line.caller(), system: line.system };
  const { version } = record;
  let usage: Usage = { version, resources: [] };
  const nodes = record.nodes.filter((node) => node.metadata.server === "muon" && !isOnEdge(node));
  for (const node of nodes.slice(0, 3)) {
    try {
      const call = { endpoint: "Debug.Resources", input: only && { only }, signal };
      const { resources } = await callAsOwner<Usage>(access, { record, node }, call);
      return { version, node: node.id, resources: resources.map(asReport) };
    } catch (error) {
      signal.throwIfAborted();
      usage = { version, resources: [], error: MuonError.from(error).detail };
    }
  }
  return usage;
}

/** Any program can be a node, and respond with anything. */
function asReport({ name, problem, facts }: ResourceReport): ResourceReport {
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
