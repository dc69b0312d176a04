/**
 * Finds the processes of `muon dev` in the registry.
 *
 * @module
 */

import type { Node, Registry } from "../../../plugin.ts";
import { BROKER_SERVICE } from "../../../runtime/base/model/record/record.ts";

/**
 * Returns a node that a process has registered, if there is one. `muonProcessId` is muon's id of the process, not its
 * pid.
 */
export type NodeLookup = (muonProcessId: string) => Node | undefined;

/**
 * Waits until the registered nodes meet a condition, and returns a function that looks them up. Returns `undefined` if
 * `signal` aborts the wait.
 */
export async function waitForRegisteredNodes(
  registry: Registry,
  isConditionMet: (findNodeOfProcess: NodeLookup) => boolean,
  signal: AbortSignal,
): Promise<NodeLookup | undefined> {
  const nodesById = new Map<string, Node>();
  const findNodeOfProcess: NodeLookup = (muonProcessId) =>
    nodesById.values().find((node) => node.id.endsWith(muonProcessId));
  for await (const event of registry.watch({ signal })) {
    if (event.type === "sync") nodesById.clear();
    const services = event.type === "sync" ? event.services : [event.service];
    // Ignore the broker's record, because a process registers it before the record of its service.
    for (const node of services.flatMap(({ name, nodes }) => name === BROKER_SERVICE ? [] : nodes)) {
      if (event.type === "delete") nodesById.delete(node.id);
      else nodesById.set(node.id, node);
    }
    if (isConditionMet(findNodeOfProcess)) return findNodeOfProcess;
  }
  return undefined;
}
