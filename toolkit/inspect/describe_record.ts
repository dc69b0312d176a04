/**
 * Fetches a service's schemas from its nodes, once and without a cache, for a CLI command.
 *
 * @module
 */

import { pinToNodeOptions } from "../../os/shared/registered_nodes.ts";
import type { ServiceRecord } from "../../plugin.ts";
import type { CallOptions } from "../../runtime/base/model/call.ts";
import type { Caller } from "../../runtime/base/model/context.ts";
import { UNLISTED } from "../../runtime/base/model/record/foreign_nodes.ts";
import type { Description } from "../../runtime/server/debug.ts";
import type { CommandLine } from "../process/command_line.ts";
import { describeNodes } from "../../web/gateway/describe_nodes.ts";
import { withDescribedMethods } from "../../web/gateway/unlisted_methods.ts";

/** The command line of a command that has the flag `--timeout`. */
export type CommandLineWithTimeout = CommandLine<
  { readonly timeout: { readonly type: "duration"; readonly help: string } }
>;

/** How long a node has to describe itself, in ms. After that, the service is shown without its schemas. */
const DESCRIBE_TIMEOUT = 1_000;

/** A service's registry record, with the schemas that its nodes report. */
export interface DescribedRecord extends ServiceRecord {
  /** The schemas, or `null` if no node responds or none has schemas. */
  readonly describe: Description | null;
}

/** Fetches the schemas of a service from the nodes in its record, because the registry does not store schemas. */
export async function describeRecord(
  line: CommandLineWithTimeout,
  record: ServiceRecord,
  signal: AbortSignal,
): Promise<DescribedRecord> {
  const mesh = await line.mesh();
  const timeout = line.flags.timeout ?? DESCRIBE_TIMEOUT;
  const { description = null } = await describeNodes(record, async (nodes) => {
    for (const node of nodes.slice(0, 3)) {
      try {
        const options = { ...pinToNodeOptions(node), timeout, signal };
        const description = await mesh.call<Description>(record.name, "Debug.Describe", undefined, options);
        if (Array.isArray(description?.endpoints) && Array.isArray(description.subscriptions)) {
          return description;
        }
      } catch {
        signal.throwIfAborted();
      }
    }
    return undefined;
  });
  return withDescribedMethods({ ...record, describe: description }, description);
}

/**
 * Describes the service at `options.address` without using the registry, and returns a record with its methods.
 *
 * @throws {MuonError} If no such service responds there.
 */
export async function describeAt(
  mesh: Pick<Caller, "call">,
  name: string,
  options: CallOptions,
): Promise<DescribedRecord> {
  const description = await mesh.call<Description>(name, "Debug.Describe", undefined, options);
  const record = { name, version: "", metadata: { [UNLISTED]: "true" }, endpoints: [], nodes: [] };
  return withDescribedMethods({ ...record, describe: description }, description);
}
