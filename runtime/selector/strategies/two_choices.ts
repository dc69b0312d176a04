/**
 * The power of two choices: the better of two random nodes. It is nearly as even as choosing the best of all, in constant
 * time, and clients do not all rush to the same node.
 *
 * Source: Mitzenmacher, {@link https://www.eecs.harvard.edu/~michaelm/postscripts/tpds2001.pdf | "The Power of Two Choices
 * in Randomized Load Balancing"}, 2001.
 *
 * @module
 */

import { below, type Random } from "../../base/system/random.ts";
import type { Candidate } from "../selector.ts";

/**
 * Returns the better of two random candidates. A failing node gets a call only if it was drawn first, so it gets at
 * most an even share. Without that rule, a node that fails fast would win most comparisons, because it has few calls in
 * flight.
 *
 * @param from At least one candidate.
 * @param choice `cost` rates a candidate: the lower cost wins. If the costs are equal, either candidate may be
 *   returned.
 */
export function betterOfTwo(
  from: readonly Candidate[],
  { random, cost }: { readonly random: Random; readonly cost: (candidate: Candidate) => number },
): Candidate {
  const firstIndex = below(random, from.length);
  if (from.length === 1) return from[firstIndex]!;
  // Draw the second candidate from all except the first.
  const secondIndex = (firstIndex + 1 + below(random, from.length - 1)) % from.length;
  if (from[secondIndex]!.failing === true) return from[firstIndex]!;
  return cost(from[secondIndex]!) < cost(from[firstIndex]!) ? from[secondIndex]! : from[firstIndex]!;
}
