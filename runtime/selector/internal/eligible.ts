/**
 * Finds the nodes that may serve a call: applies filters and preferences first, and then the subset limit.
 *
 * @module
 */

import { calledNames, hasEndpoint, LACKS } from "../../base/model/record/node_endpoints.ts";
import type { Random } from "../../base/system/random.ts";
import { type NodeState, SILENT_NODE_CHECK_INTERVAL, type Version } from "./node_state.ts";
import type { Filter, PickContext, Weight } from "../selector.ts";
import { weightOf } from "../weights.ts";

/** A group of eligible nodes that have the same weight. If no weights are configured, all nodes are in one class. */
interface WeightClass {
  /** Weight of each node. */
  readonly weight: number;
  /** Number of eligible nodes with this weight. */
  count: number;
  /** The nodes of this class that the strategy chooses from: at most the subset size, in order of rank. */
  readonly nodes: NodeState[];
}

/** The nodes that may serve a call. */
export interface Eligible {
  /** The eligible nodes, grouped by weight. The list is empty only if the filters leave no node. */
  readonly classes: readonly WeightClass[];
  /**
   * When this result expires, in ms on the monotonic clock: the time at which an ejected node may be probed, or a
   * silent node is checked again.
   */
  readonly until: number;
}

/** The nodes that {@link findEligible} chooses from, and the criteria that it uses. */
export interface EligibleOptions {
  /** All nodes of the service. If the subset cannot include all of them, earlier nodes are preferred. */
  readonly nodes: readonly NodeState[];
  /** The service versions that these nodes run. */
  readonly versions: Iterable<Version>;
  /** The subset size: how many nodes of each weight to take. */
  readonly limit: number;
  /** Filters of the selector and of the call. */
  readonly filters: readonly Filter[];
  /** Weights of the selector and of the call. */
  readonly weights: readonly Weight[];
  /** Returns the time in ms on the monotonic clock. It is called only if a node was ejected or is silent. */
  readonly now: () => number;
}

// The bits of a node's score. Each bit makes a node preferable, and higher bits are more important.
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
 * A node must pass all filters. Among those nodes, the preferences are, in order: the node has the endpoint, is not
 * incompatible with the caller, is neither ejected nor silent, is ready, and has not been tried by this call. A
 * preference that would leave no node is ignored.
 *
 * A ready node that was ejected only for being slow still comes before a node that is not ready. Otherwise a few
 * timeouts would send all calls to a bad deployment. A node that is only busy also comes before a node of weight 0.
 */
export function findEligible(call: PickContext, options: EligibleOptions): Eligible {
  const { nodes, limit, filters, weights, now } = options;
  const { tried, ejection } = call;
  const maxScore = scoreVersions(call, options.versions) | REACHABLE_AND_READY | NOT_EJECTED | READY |
    NOT_TRIED;
  const classesByWeight = new Map<number, WeightClass>();
  const silentNodes: { readonly node: NodeState; readonly score: number }[] = [];
  let bestScore = -1;
  let time: number | undefined;
  let expiresAt = Infinity;
  for (const node of nodes) {
    if (!passesFilters(node, { filters, call })) continue;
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
      expiresAt = Math.min(expiresAt, isUnreachable ? node.unreachableUntil : ejectedUntil);
    }
    if (node.unready !== undefined) score &= ~(READY | REACHABLE_AND_READY);
    if (node.silence !== undefined && ejection !== false && node.isSilent()) {
      silentNodes.push({ node, score });
      // A silent node may only be busy, so it still comes before a node that is unreachable or not ready.
      score &= ~NOT_EJECTED;
      expiresAt = Math.min(expiresAt, (time ??= now()) + SILENT_NODE_CHECK_INTERVAL);
    }
    if (tried.length > 0 && tried.includes(node.node.id)) score &= ~NOT_TRIED;
    if (score < bestScore) continue;
    if (score > bestScore) {
      bestScore = score;
      classesByWeight.clear();
    }
    const weight = weights.length === 0 ? 1 : weightOf(weights, node, call);
    let weightClass = classesByWeight.get(weight);
    if (weightClass === undefined) classesByWeight.set(weight, weightClass = { weight, count: 0, nodes: [] });
    weightClass.count++;
    if (weightClass.nodes.length < limit) weightClass.nodes.push(node);
    // Stop early only if there are no weights. With weights, all nodes must be counted, because the share of a class
    // depends on its number of nodes.
    else if (score === maxScore && weights.length === 0) break;
  }
  if (classesByWeight.size === 1 && classesByWeight.has(0)) {
    const busyNodes = silentNodes.filter(({ node, score }) =>
      score >= bestScore && weightOf(weights, node, call) > 0 && node.silence?.isBusy?.()
    );
    if (busyNodes.length > 0) {
      return findEligible(call, {
        ...options,
        nodes: busyNodes.map(({ node }) => node),
      });
    }
  }
  return { classes: [...classesByWeight.values()], until: expiresAt };
}

/**
 * Draws a weight class at random, in proportion to the total weight of its nodes, and returns the nodes that the
 * strategy chooses from. This way, weights mean the same with every strategy and every subset size. Nodes of weight 0
 * are used only if there are no others.
 */
export function drawClass({ classes }: Eligible, random: Random): readonly NodeState[] {
  if (classes.length === 1) return classes[0]!.nodes;
  let totalWeight = 0;
  for (const { weight, count } of classes) totalWeight += weight * count;
  let drawnClass = classes[0]!;
  let remainingWeight = random.next() * totalWeight;
  for (const weightClass of classes) {
    if (weightClass.weight === 0) continue;
    drawnClass = weightClass;
    remainingWeight -= weightClass.weight * weightClass.count;
    if (remainingWeight < 0) break;
  }
  return drawnClass.nodes;
}

function passesFilters(
  node: NodeState,
  { filters, call }: { readonly filters: readonly Filter[]; readonly call: PickContext },
): boolean {
  for (const filter of filters) if (!filter.keep(node, call)) return false;
  return true;
}

/** Sets the score bits that depend only on the service version, for each version. Returns the highest score. */
function scoreVersions({ endpoint, fits }: PickContext, versions: Iterable<Version>): number {
  let highestScore = 0;
  for (const version of versions) {
    const isCompatible = fits === undefined ? true : fits(version.record);
    version.score = (calledNames(version.record).has(endpoint) ? LISTS_ENDPOINT : 0) |
      (isCompatible === false ? 0 : NOT_BREAKING) | (isCompatible === true ? COMPATIBLE : 0);
    highestScore = Math.max(highestScore, version.score);
  }
  return highestScore;
}
