/**
 * Reads the routes that a service has added with `service.app`.
 *
 * @module
 */

import { callAsOwner } from "../../../os/shared/owner_call.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { objectOrEmpty } from "../stats.ts";

/**
 * Returns a service's routes, by querying one node of each version. A node that cannot report routes, such as one of
 * Go Micro, contributes none.
 */
export async function appRoutesOf(
  line: CommandLine,
  service: string,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const nodeAccess = { caller: await line.mesh(), system: line.system };
  const records = await nodeAccess.caller.registry.getService(service, { signal });
  const targets = records.flatMap((record) => record.nodes.slice(0, 1).map((node) => ({ record, node })));
  const responses = await Promise.all(
    targets.map((target) =>
      callAsOwner(nodeAccess, target, { endpoint: "Debug.Routes", signal }).catch(() => ({}))
    ),
  );
  return [...new Set(responses.flatMap((response) => objectOrEmpty(response).routes ?? []).map(String))];
}
