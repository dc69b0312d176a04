/**
 * The `random` strategy.
 *
 * @module
 */

import { below, type Random } from "../../base/system/random.ts";
import type { Strategy } from "../selector.ts";

/**
 * A random node, each with the same probability. Many clients do not fall into step.
 *
 * @example
 * ```ts
 * createSelector({ registry, system, strategy: createRandom(system.random) });
 * ```
 */
export function createRandom(random: Random): Strategy {
  return { name: "random", subset: true, pick: (from) => from[below(random, from.length)]! };
}
