/**
 * How a node tells its callers that it is not ready.
 *
 * @module
 */

import type { Node, ServiceRecord } from "./record.ts";

/**
 * Key of a node's metadata while the node is not ready: the names of its failing checks. The errors of the checks are
 * never in a record, because they may hold secrets.
 */
export const UNREADY = "muon_unready";

/** Whether the record of a node lacks the mark {@link UNREADY}. */
export function isReady({ metadata }: Node): boolean {
  return metadata[UNREADY] === undefined;
}

/** Returns the nodes that are ready, or all nodes if none is ready. */
export function preferReady(nodes: readonly Node[]): readonly Node[] {
  const ready = nodes.filter(isReady);
  return ready.length > 0 ? ready : nodes;
}

/** Returns a record whose nodes are marked with the names of failing checks, if there are any. */
export function withUnready(record: ServiceRecord, unready: string | undefined): ServiceRecord {
  if (unready === undefined) return record;
  const nodes = record.nodes.map((node) => ({ ...node, metadata: { ...node.metadata, [UNREADY]: unready } }));
  return { ...record, nodes };
}

/** The reason of a check that has returned `false`. Programs read this value from `/readyz`, so it cannot change. */
export const RETURNED_FALSE = "not well";

/** Returns the reason of a failing check as logs and tools show it to people. */
export function plainReason(reason: string): string {
  return reason === RETURNED_FALSE ? "the check returned false" : reason;
}
