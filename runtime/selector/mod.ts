/**
 * Filters, weights and strategies for `createService`, `connect`, and single calls.
 *
 * ```ts
 * import { connect } from "@muon/muon";
 * import { byLabelWeight } from "@muon/muon/selector";
 *
 * const mesh = await connect({ weights: [byLabelWeight("zone", { "eu-1": 9 })] });
 * ```
 *
 * @module
 */

export { formatDecision } from "./internal/decision.ts";
export { byAddress, byEndpoint, byLabel, byVersion } from "./filters.ts";
export { createLeastConn } from "./strategies/leastconn.ts";
export { createP2c } from "./strategies/p2c.ts";
export { createRandom } from "./strategies/random.ts";
export { createRoundRobin } from "./strategies/roundrobin.ts";
export type { Candidate, Decision, Filter, Outcome, PickContext, Strategy, Weight } from "./selector.ts";
export { byLabelWeight, byOwnWeight } from "./weights.ts";
