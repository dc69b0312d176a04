/**
 * Lets spans share one `Decision`, the record of how a node was picked. A decision cannot be built later, when a span
 * is read, because it describes the nodes at the time of the pick.
 *
 * @module
 */

import type { Eligible } from "./eligible.ts";
import type { Candidate, Decision } from "../selector.ts";

/** Maximum number of cached decisions for one set of eligible nodes. */
const MAX_CACHED_DECISIONS = 64;

/**
 * Caches the decisions of earlier picks. The same {@link Eligible} object and the same picked node mean the same
 * decision: the selector replaces that object whenever a node or its health changes, and has separate objects for other
 * filters, weights and endpoints.
 */
export class SharedDecisions {
  readonly #decisions = new WeakMap<Eligible, Map<Candidate, Decision>>();

  /** Returns the cached decision of an identical pick, if there is one. */
  get(eligible: Eligible, picked: Candidate, strategy: string): Decision | undefined {
    const decision = this.#decisions.get(eligible)?.get(picked);
    return decision?.strategy === strategy ? decision : undefined;
  }

  /** Caches a decision, unless it contains the remaining time of an ejection, which changes from pick to pick. */
  keep(eligible: Eligible, picked: Candidate, decision: Decision): void {
    if (decision.nodes.some(({ ejectedFor }) => ejectedFor !== undefined)) return;
    const decisionsByNode = this.#decisions.get(eligible) ?? new Map<Candidate, Decision>();
    if (decisionsByNode.size < MAX_CACHED_DECISIONS) {
      this.#decisions.set(eligible, decisionsByNode.set(picked, decision));
    }
  }
}
