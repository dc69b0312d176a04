/**
 * Keeps the nodes of two environments out of one namespace. An environment chooses only settings, so such nodes would
 * serve each other's calls and events, and share all data. A node without an environment conflicts with none.
 *
 * @module
 */

import type { ResourceSettings } from "../../config/values.ts";
import type { ServiceRecord } from "../../base/model/record/record.ts";
import { StartError } from "../../base/system/start_error.ts";

/** The key, in a node's metadata, of the node's environment. */
const ENVIRONMENT_KEY = "muon_environment";

type Settings = Pick<ResourceSettings, "setting"> | undefined;

/** Returns the node metadata that names the node's environment. */
export function environmentMetadata(settings: Settings): Readonly<Record<string, string>> {
  const environment = settings?.setting("environment")?.value;
  return environment ? { [ENVIRONMENT_KEY]: environment } : {};
}

/**
 * Compares the environment of this process with those of the registered nodes.
 *
 * @param readServices Returns all services of the namespace. It is called only if this process has an environment.
 * @throws {StartError} If a node has another environment.
 */
export async function checkEnvironment(
  settings: Settings,
  readServices: () => Promise<readonly ServiceRecord[]>,
): Promise<void> {
  const own = environmentMetadata(settings)[ENVIRONMENT_KEY];
  if (own === undefined) return;
  for (const { name, nodes } of await readServices()) {
    const other = nodes.find(({ metadata }) => (metadata?.[ENVIRONMENT_KEY] ?? own) !== own);
    if (other === undefined) continue;
    throw new StartError(
      `This node has the environment "${own}", but the node of "${name}" at ${other.address} has ` +
        `"${
          other.metadata[ENVIRONMENT_KEY]
        }". The two would share their calls, events and data. Give each environment ` +
        "its own MUON_NAMESPACE",
    );
  }
}
