/**
 * The `p2c` strategy.
 *
 * @module
 */

import type { Random } from "../../base/system/random.ts";
import type { Candidate, Strategy } from "../selector.ts";
import { betterOfTwo } from "./two_choices.ts";

/** The latency that is assumed for a node that has calls in flight but has not responded yet, in ms. */
const ASSUMED_LATENCY = 60_000;

/**
 * Creates the strategy "power of two choices". It draws two random nodes, and picks the node that is expected to
 * respond first, judged by its latency times the calls that this process has in flight to it. Fast nodes get more calls
 * than slow nodes, even if calls are rare. A node that has not been called yet is tried first.
 *
 * Source: {@link https://twitter.github.io/finagle/guide/Clients.html#power-of-two-choices-p2c-least-loaded | Finagle's p2c}.
 *
 * @example
 * ```ts
 * createSelector({ registry, system, strategy: createP2c(system.random) });
 * ```
 */
export function createP2c(random: Random): Strategy {
  const choiceOptions = { random, cost };
  return { name: "p2c", subset: true, pick: (candidates) => betterOfTwo(candidates, choiceOptions) };
}

function cost({ latency, inflight }: Candidate): number {
  if (latency > 0) return latency * (inflight + 1);
  return inflight * ASSUMED_LATENCY;
}
