/**
 * Finds the nodes to ask, and asks them.
 *
 * @module
 */

import type { Place } from "../../os/nodes/places.ts";

export { callTo, type Place, processOf } from "../../os/nodes/places.ts";

/** Above this number of nodes, only some of each service are asked. */
const ASKED = 50;

/** The nodes to ask: all, or as many of each service as there is room for, always the same ones, and at least one. */
export function sample(places: readonly Place[]): readonly Place[] {
  if (places.length <= ASKED) return places;
  const services = Map.groupBy(places, ({ record }) => record.name);
  const each = Math.max(1, Math.floor(ASKED / services.size));
  return [...services.values()].flatMap((nodes) =>
    nodes.toSorted((a, b) => a.node.id < b.node.id ? -1 : 1).slice(0, each)
  );
}
