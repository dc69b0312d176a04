/**
 * Which nodes may serve a call: filters and preferences first, then the subset.
 *
 * @module
 */

import { calledNames, hasEndpoint, LACKS } from "../model/record/node_endpoints.ts";
import type { Random } from "../system/random.ts";
import { type NodeState, SILENCE_CHECK, type Version } from "./node_state.ts";
import type { Filter, PickContext, Weight } from "./selector.ts";
import { weightOf } from "./weights.ts";

/** Nodes that weigh the same. Without weights there is one such class. */
interface WeightClass {
  /** Weight of each node. */
  readonly weight: number;
  /** How many eligible nodes weigh so. */
  count: number;
  /** Those of them that the strategy chooses from: as many as the subset takes, in order of rank. */
  readonly nodes: NodeState[];
}

/** The nodes that may serve a call. */
export interface Eligible {
  /** Not empty, unless the filters leave no node. */
  readonly classes: readonly WeightClass[];
  /** When an ejected node may be probed or a silent one is checked, in ms on the steady clock: then this is out of date. */
  readonly until: number;
}

/** What {@link findEligible} chooses from, and by what. */
export interface EligibleOptions {
  /** Every node, those first that are preferred where not all are taken. */
  readonly nodes: readonly NodeState[];
  /** The versions they are of. */
  readonly versions: Iterable<Version>;
  /** How many nodes of each weight to take. */
  readonly limit: number;
  /** Filters of the selector and of the call. */
  readonly filters: readonly Filter[];
  /** Weights of the selector and of the call. */
  readonly weights: readonly Weight[];
  /** Time in ms on the steady clock. Called only if a node was ejected or is silent. */
  readonly now: () => number;
}

// What makes a node preferable to another, the most important first.
const LISTS_ENDPOINT = 64;
const NOT_BREAKING = 32;
const REACHABLE_AND_READY = 16;
const NOT_EJECTED = 8;
const READY = 4;
const NOT_TRIED = 2;
const COMPATIBLE = 1;

/**
 * Finds the nodes that may serve a call.
 *
 * A node must pass all filters. Of these, nodes are preferred that have the endpoint, then those that do not break
 * the caller, then those that are neither ejected nor silent, then those that are ready, then those that this call has not tried. A
 * preference that would leave no node is dropped. A ready node that was only slow still comes before a node that is not
 * ready, or a few timeouts would send all calls to a bad deploy. A node that is only busy also comes before a node of weight 0.
 */
export function findEligible(call: PickContext, options: EligibleOptions): Eligible {
  const { nodes, limit, filters, weights, now } = options;
  const { tried, ejection } = call;
  const most = scoreVersions(call, options.versions) | REACHABLE_AND_READY | NOT_EJECTED | READY | NOT_TRIED;
  const classes = new Map<number, WeightClass>();
  const silent: { readonly node: NodeState; readonly score: number }[] = [];
  let best = -1;
  let time: number | undefined;
  let until = Infinity;
  for (const node of nodes) {
    if (!passes(node, { filters, call })) continue;
    let score = node.version.score | REACHABLE_AND_READY | NOT_EJECTED | READY | NOT_TRIED;
    if (node.node.metadata[LACKS] !== undefined && !hasEndpoint(node, call.endpoint)) {
      score &= ~LISTS_ENDPOINT;
    }
    const ejectedUntil = node.ejectedUntil > 0 && ejection !== false
      ? node.ejectedUntilFor(call.endpoint)
      : 0;
    if (ejectedUntil > 0 && ejectedUntil > (time ??= now())) {
      score &= ~NOT_EJECTED;
      const isUnreachable = node.unreachableUntil > time;
      if (isUnreachable) score &= ~REACHABLE_AND_READY;
      until = Math.min(until, isUnreachable ? node.unreachableUntil : ejectedUntil);
    }
    if (node.unready !== undefined) score &= ~(READY | REACHABLE_AND_READY);
    if (node.silence !== undefined && ejection !== false && node.isSilent()) {
      silent.push({ node, score });
      // It may only be busy, so it still comes before a node that is unreachable or not ready.
      score &= ~NOT_EJECTED;
      until = Math.min(until, (time ??= now()) + SILENCE_CHECK);
    }
    if (tried.length > 0 && tried.includes(node.node.id)) score &= ~NOT_TRIED;
    if (score < best) continue;
    if (score > best) {
      best = score;
      classes.clear();
    }
    const weight = weights.length === 0 ? 1 : weightOf(weights, node, call);
    let group = classes.get(weight);
    if (group === undefined) classes.set(weight, group = { weight, count: 0, nodes: [] });
    group.count++;
    if (group.nodes.length < limit) group.nodes.push(node);
    // With weights all nodes count, as each class gets its share by how many it has.
    else if (score === most && weights.length === 0) break;
  }
  if (classes.size === 1 && classes.has(0)) {
    const busy = silent.filter(({ node, score }) =>
      score >= best && weightOf(weights, node, call) > 0 && node.silence?.isBusy?.()
    );
    if (busy.length > 0) return findEligible(call, { ...options, nodes: busy.map(({ node }) => node) });
  }
  return { classes: [...classes.values()], until };
}

/**
 * The nodes that a strategy chooses from: those of a class drawn at random, in proportion to the weight of all its nodes. So
 * weights mean the same under every strategy, and whatever the subset is. Nodes of weight 0 serve only where there is no
 * other.
 */
export function drawClass({ classes }: Eligible, random: Random): readonly NodeState[] {
  if (classes.length === 1) return classes[0]!.nodes;
  let total = 0;
  for (const { weight, count } of classes) total += weight * count;
  let drawn = classes[0]!;
  let lot = random.next() * total;
  for (const one of classes) {
    if (one.weight === 0) continue;
    drawn = one;
    lot -= one.weight * one.count;
    if (lot < 0) break;
  }
  return drawn.nodes;
}

function passes(
  node: NodeState,
  { filters, call }: { readonly filters: readonly Filter[]; readonly call: PickContext },
): boolean {
  for (const filter of filters) if (!filter.keep(node, call)) return false;
  return true;
}

/** Scores each version by what depends on it alone. Returns the highest score. */
function scoreVersions({ endpoint, fits }: PickContext, versions: Iterable<Version>): number {
  let highest = 0;
  for (const version of versions) {
    const compatible = fits === undefined ? true : fits(version.record);
    version.score = (calledNames(version.record).has(endpoint) ? LISTS_ENDPOINT : 0) |
      (compatible === false ? 0 : NOT_BREAKING) | (compatible === true ? COMPATIBLE : 0);
    highest = Math.max(highest, version.score);
  }
  return highest;
}
