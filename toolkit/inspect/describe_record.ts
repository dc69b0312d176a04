/**
 * Asks the nodes of a service for its schemas, once, for a command.
 *
 * @module
 */

import { toNode } from "../../os/nodes/places.ts";
import type { ServiceRecord } from "../../plugin.ts";
import type { CallOptions } from "../../runtime/model/call.ts";
import type { Caller } from "../../runtime/model/context.ts";
import { UNLISTED } from "../../runtime/model/record/foreign_nodes.ts";
import type { Description } from "../../runtime/server/debug.ts";
import type { CommandLine } from "../process/command_line.ts";
import { describeNodes } from "../../web/gateway/describe_nodes.ts";
import { withMethods } from "../../web/gateway/unlisted_methods.ts";

/** The line of a command that has the flag `--timeout`. */
export type LineWithTimeout = CommandLine<
  { readonly timeout: { readonly type: "duration"; readonly help: string } }
>;

/** How long a node has to describe itself, in ms: what is there is shown without it. */
const DESCRIBE_TIMEOUT = 1_000;

/** A record, and the schemas that its nodes have. */
export interface Described extends ServiceRecord {
  /** The schemas; `null`: no node responds, or has any. */
  readonly describe: Description | null;
}

/** Asks the nodes of a record for its schemas. They are not in the registry. */
export async function describeRecord(
  line: LineWithTimeout,
  record: ServiceRecord,
  signal: AbortSignal,
): Promise<Described> {
  const mesh = await line.mesh();
  const timeout = line.flags.timeout ?? DESCRIBE_TIMEOUT;
  const { description = null } = await describeNodes(record, async (nodes) => {
    for (const node of nodes.slice(0, 3)) {
      try {
        const options = { ...toNode(node), timeout, signal };
        const found = await mesh.call<Description>(record.name, "Debug.Describe", undefined, options);
        if (Array.isArray(found?.endpoints) && Array.isArray(found.subscriptions)) return found;
      } catch {
        signal.throwIfAborted();
      }
    }
    return undefined;
  });
  return withMethods({ ...record, describe: description }, description);
}

/**
 * Returns a record with the methods of the service at the `address` of some call options, without the registry.
 *
 * @throws {MuonError} If no such service responds there.
 */
export async function describeAt(
  mesh: Pick<Caller, "call">,
  name: string,
  options: CallOptions,
): Promise<Described> {
  const describe = await mesh.call<Description>(name, "Debug.Describe", undefined, options);
  const record = { name, version: "", metadata: { [UNLISTED]: "true" }, endpoints: [], nodes: [] };
  return withMethods({ ...record, describe }, describe);
}
