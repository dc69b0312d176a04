/**
 * Reads the routes that a service has added with `service.app`.
 *
 * @module
 */

import { callAsOwner } from "../../os/nodes/owner_call.ts";
import type { CommandLine } from "../process/command_line.ts";
import { fields } from "./stats.ts";

/** Asks one node of each version. A node that cannot tell, such as an older one, adds no routes. */
export async function appRoutesOf(
  line: CommandLine,
  service: string,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const access = { caller: await line.mesh(), system: line.system };
  const records = await access.caller.registry.getService(service, { signal });
  const places = records.flatMap((record) => record.nodes.slice(0, 1).map((node) => ({ record, node })));
  const responses = await Promise.all(
    places.map((place) => callAsOwner(access, place, { endpoint: "Debug.Routes", signal }).catch(() => ({}))),
  );
  return [...new Set(responses.flatMap((response) => fields(response).routes ?? []).map(String))];
}
