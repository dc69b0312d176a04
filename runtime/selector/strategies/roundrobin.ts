/**
 * The `roundrobin` strategy.
 *
 * @module
 */

import { below, type Random } from "../../base/system/random.ts";
import type { Strategy } from "../selector.ts";

/** Services whose next node is remembered; with more, all start again at a random node. */
const REMEMBERED = 4_096;

/**
 * One node after the other, for each service separately. It starts at a random node, so that many clients that start
 * together do not all call the same one.
 *
 * @example
 * ```ts
 * createSelector({ registry, system, strategy: createRoundRobin(system.random) });
 * ```
 */
export function createRoundRobin(random: Random): Strategy {
  const turns = new Map<string, number>();
  return {
    name: "roundrobin",
    subset: true,
    pick(from, { service }) {
      let turn = turns.get(service);
      if (turn === undefined) {
        if (turns.size >= REMEMBERED) turns.clear();
        turn = below(random, from.length);
      }
      const index = turn < from.length ? turn : turn % from.length;
      turns.set(service, index + 1);
      return from[index]!;
    },
  };
}
