/**
 * Checks which transports a node's record lists.
 *
 * @module
 */

import type { Node } from "../../base/model/record/record.ts";

/** Whether a node's record lists a transport, or a protocol, of this name. */
export function speaksOf({ metadata }: Pick<Node, "metadata">, name: string): boolean {
  return (metadata.muon ?? "").split(",").some((listed) => listed.trim() === name);
}
