/**
 * Lets spans share the record of how a node was picked. A record cannot be built later, when a span is read, because it
 * describes the nodes at the time of the pick.
 *
 * @module
 */

import type { Eligible } from "./eligible.ts";
import type { Candidate, Decision } from "./selector.ts";

/** Most records that are kept for one set of eligible nodes. */
const MAX_SHARED = 64;

/**
 * The records of earlier picks. The selector replaces its {@link Eligible} whenever a node or its health changes, and
 * has another one for other filters, weights and endpoints. So the same object and the same node mean the same record.
 */
export class SharedDecisions {
  readonly #known = new WeakMap<Eligible, Map<Candidate, Decision>>();

  /** Returns the record of an equal pick, if there is one. */
  get(eligible: Eligible, picked: Candidate, strategy: string): Decision | undefined {
    const known = this.#known.get(eligible)?.get(picked);
    return known?.strategy === strategy ? known : undefined;
  }

  /** Keeps a record, unless it counts down an ejection. */
  keep(eligible: Eligible, picked: Candidate, decision: Decision): void {
    if (decision.nodes.some(({ ejectedFor }) => ejectedFor !== undefined)) return;
    const known = this.#known.get(eligible) ?? new Map<Candidate, Decision>();
    if (known.size < MAX_SHARED) this.#known.set(eligible, known.set(picked, decision));
  }
}
