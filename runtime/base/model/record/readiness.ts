/**
 * The mark in a node's record that shows callers that the node is not ready.
 *
 * @module
 */

import type { Node, ServiceRecord } from "./record.ts";

/**
 * The key in a node's metadata that is set while the node is not ready. Its value is the names of the failing checks.
 * The errors of the checks are never put in a record, because they may contain secrets.
 */
export const UNREADY = "muon_unready";

/** Whether a node is ready, which means that its metadata does not have the key {@link UNREADY}. */
export function isReady({ metadata }: Node): boolean {
  return metadata[UNREADY] === undefined;
}

/** Returns the nodes that are ready, or all nodes if none is ready. */
export function preferReady(nodes: readonly Node[]): readonly Node[] {
  const readyNodes = nodes.filter(isReady);
  return readyNodes.length > 0 ? readyNodes : nodes;
}

/**
 * Returns a record whose nodes are marked as not ready, with the names of the failing checks. If `failingChecks` is
 * `undefined`, the record is returned unchanged.
 */
export function withUnready(record: ServiceRecord, failingChecks: string | undefined): ServiceRecord {
  if (failingChecks === undefined) return record;
  const nodes = record.nodes.map((node) => ({
    ...node,
    metadata: { ...node.metadata, [UNREADY]: failingChecks },
  }));
  return { ...record, nodes };
}

/**
 * The failure reason of a check that has returned `false`. Programs read this value from `/readyz`, so it cannot
 * change.
 */
export const RETURNED_FALSE = "not well";

/** Returns the reason of a failing check as logs and tools show it to people. */
export function readableCheckReason(reason: string): string {
  return reason === RETURNED_FALSE ? "the check returned false" : reason;
}
