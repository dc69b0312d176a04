/**
 * The `leastconn` strategy.
 *
 * @module
 */

import type { Random } from "../../base/system/random.ts";
import type { Candidate, Strategy } from "../selector.ts";
import { betterOfTwo } from "./two_choices.ts";

/**
 * Least connections: of two random nodes, the one with fewer calls of this process in flight. A slow node keeps its calls
 * for longer and so gets fewer.
 *
 * @example
 * ```ts
 * createSelector({ registry, system, strategy: createLeastConn(system.random) });
 * ```
 */
export function createLeastConn(random: Random): Strategy {
  const choice = { random, cost: ({ inflight }: Candidate) => inflight };
  return { name: "leastconn", subset: true, pick: (from) => betterOfTwo(from, choice) };
}
