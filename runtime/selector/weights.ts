/**
 * Weights: some nodes get more of the calls than others.
 *
 * @module
 */

import { Reused } from "./internal/reused.ts";
import type { Candidate, PickContext, Weight } from "./selector.ts";

const WEIGHTS = /* @__PURE__ */ new Reused<Weight>();

/**
 * Weighs nodes by a label: an entry of the node's metadata or, if the node has none, of its service's.
 *
 * @param key Name of the label.
 * @param shares Weight by the label's value. @default {1 for a value that is not listed}
 * @throws {RangeError} If a weight is not a number from 0.
 *
 * @example
 * ```ts
 * const mesh = await connect({ weights: [byLabelWeight("zone", { "eu-1": 9 })] });
 * ```
 */
export function byLabelWeight(key: string, shares: Readonly<Record<string, number>>): Weight {
  const entries = Object.entries(shares);
  for (const [value, share] of entries) {
    if (!(share >= 0 && Number.isFinite(share))) {
      throw new RangeError(`Weight of ${key}=${value} must be a number from 0: current value is ${share}`);
    }
  }
  return WEIGHTS.get(JSON.stringify([key, entries]), () => {
    const known = new Map(entries);
    return {
      name: `label ${key}`,
      cacheable: true,
      of: ({ node, service }) => {
        const value = node.metadata[key] ?? service.metadata[key];
        return (value === undefined ? undefined : known.get(value)) ?? 1;
      },
    };
  });
}

/**
 * Weighs nodes by a number in their own metadata: a node that is started with `--server_metadata weight=3` gets three
 * times the calls of one without.
 *
 * @param key Key of the number. @default {"weight"}
 */
export function byOwnWeight(key = "weight"): Weight {
  return WEIGHTS.get(`own ${key}`, () => ({
    name: `own ${key}`,
    cacheable: true,
    of: ({ node }) => {
      const share = Number(node.metadata[key] ?? 1);
      return share >= 0 && Number.isFinite(share) ? share : 1;
    },
  }));
}

/** The product of several weights of a candidate; 0 if it is not a finite number. */
export function weightOf(weights: readonly Weight[], candidate: Candidate, call: PickContext): number {
  let product = 1;
  for (const weight of weights) product *= Math.max(0, weight.of(candidate, call));
  return Number.isFinite(product) ? product : 0;
}
