/**
 * Picks the node for an attempt of a call: the node at the address that the caller set, a node in this process, or a
 * node that the selector knows from the registry.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { DATABASE_RECORD_PREFIX, isDatabase } from "../../base/model/record/foreign_nodes.ts";
import type { PickContext } from "../../base/model/selection.ts";
import { awaitsMissing } from "../../selector/registry_selector.ts";
import type { Pick, Selector } from "../../selector/selector.ts";
import { waitAtMost } from "../../base/system/clock.ts";
import { untilAborted } from "../../base/util/async.ts";
import type { CallPlan } from "./client_core.ts";
import { isBalanced, pickOfAddress } from "./direct_address.ts";

/** Ids of the nodes on which the call has failed. */
type TriedNodeIds = readonly string[] | undefined;

/**
 * How long before its deadline a call stops waiting for a missing service: `share` of its remaining time, but at most
 * `most` ms. A calling handler with the same deadline then still has time to respond without that service.
 */
const DEADLINE_MARGIN = { share: 0.1, most: 50 };

/** Picks a node. Returns `undefined` if the call has to wait, for the registry or for the schemas of a version. */
export function tryPickNode(plan: CallPlan, tried: TriedNodeIds): Pick | undefined {
  const { client: { selector, near }, options, target } = plan;
  if (options?.address !== undefined) {
    return hasOneNode(plan)
      ? pickOfAddress(options.address, options.transport, options.authority)
      : plan.client.balanced!.pickNow(options, contextAtAddress(plan, tried));
  }
  const nearbyPick = near?.(contextOf(plan, tried)) ?? pickLocalNode(plan);
  if (nearbyPick !== undefined) return nearbyPick;
  if (selector.ready(target.service) !== undefined || pendingVersionCheck(plan) !== undefined) {
    return undefined;
  }
  return pickFromKnownNodes(plan, tried);
}

/** Waits for what {@link tryPickNode} needs, then picks a node. Rejects if the signal is aborted. */
export async function waitAndPickNode(
  plan: CallPlan,
  tried: TriedNodeIds,
  { attemptSignal: signal, deadline }: {
    readonly attemptSignal: AbortSignal;
    readonly deadline: number | undefined;
  },
): Promise<Pick> {
  if (plan.options?.address !== undefined) {
    return await plan.client.balanced!.pickLater(plan.options, contextAtAddress(plan, tried), signal);
  }
  const { client: { own: ownNodes }, target: { service } } = plan;
  const readiness = readyInTime(plan, deadline);
  if (readiness !== undefined && ownNodes?.serves(service)) {
    await untilAborted(ownNodes.awaitLookup(service, readiness), signal);
    const pick = pickLocalNode(plan);
    if (pick !== undefined) return pick;
  }
  if (readiness !== undefined) await untilAborted(readiness, signal);
  for (
    let versionCheck = pendingVersionCheck(plan);
    versionCheck !== undefined;
    versionCheck = pendingVersionCheck(plan)
  ) {
    await untilAborted(versionCheck, signal);
  }
  return pickFromKnownNodes(plan, tried);
}

/**
 * Like `Selector.ready`, but stops waiting for a missing service shortly before the call's deadline. The selector
 * cannot do that itself, because all calls share its lookup.
 */
function readyInTime({ client, target }: CallPlan, deadline: number | undefined): Promise<void> | undefined {
  const { selector, system: { clock } } = client;
  const readiness = selector.ready(target.service);
  if (readiness === undefined || deadline === undefined || !awaitsMissing(selector, target.service)) {
    return readiness;
  }
  const timeLeft = Math.max(0, deadline - clock.now());
  return waitAtMost(
    clock,
    Math.floor(timeLeft - Math.min(timeLeft * DEADLINE_MARGIN.share, DEADLINE_MARGIN.most)),
    readiness,
  );
}

/** Returns the error for a missing service, if the call waits only for that service to appear. */
export function missingError(plan: CallPlan): MuonError | undefined {
  const { client: { selector }, options, target } = plan;
  if (options?.address !== undefined || !awaitsMissing(selector, target.service)) return undefined;
  try {
    selector.pick(contextOf(plan, undefined));
  } catch (error) {
    return MuonError.from(error);
  }
}

/** Whether the selector knows another node for the call. */
export function hasUntriedNode(plan: CallPlan, tried: TriedNodeIds): boolean {
  const context = plan.options?.address === undefined
    ? contextOf(plan, tried)
    : contextAtAddress(plan, tried);
  return selectorOf(plan)?.untried(context) ?? false;
}

/** Whether the call's address names a single node, so that no selector is involved. */
export function hasOneNode({ client, options }: CallPlan): boolean {
  return options?.address !== undefined && (client.balanced === undefined || !isBalanced(options.address));
}

/** Returns the selector that picks the nodes of the call, if there is one. */
export function selectorOf({ client, options }: CallPlan): Selector | undefined {
  return options?.address === undefined ? client.selector : client.balanced?.selector(options);
}

/**
 * Picks this process's own node if the registry has no node of the service. Failed nodes are not excluded: no other
 * node is known, so a retry may use the same node.
 */
function pickLocalNode(plan: CallPlan): Pick | undefined {
  const { own: ownNodes } = plan.client;
  return ownNodes?.isMissing(plan.target.service) ? ownNodes.pick(contextOf(plan, undefined)) : undefined;
}

function pickFromKnownNodes(plan: CallPlan, tried: TriedNodeIds): Pick {
  // Exclude the failed nodes only if another node is known. If the process began to shut down during the call, its own
  // node may have failed only because its port is closed.
  const nearbyPick = plan.client.near?.(contextOf(plan, hasUntriedNode(plan, tried) ? tried : undefined));
  if (nearbyPick !== undefined) return nearbyPick;
  if (plan.target.service.startsWith(DATABASE_RECORD_PREFIX)) throwIfDatabase(plan);
  return plan.client.selector.pick(contextOf(plan, tried));
}

function throwIfDatabase({ client: { selector }, target: { service } }: CallPlan): void {
  if (!isDatabase({ name: service, nodes: selector.candidates(service).map(({ node }) => node) })) return;
  throw new MuonError(
    "failed_precondition",
    `${service} is a database, not a service: use it with --db registry:${
      service.slice(DATABASE_RECORD_PREFIX.length)
    }`,
    { id: "muon.client", notProcessed: true },
  );
}

/** Returns a promise to wait for if it is not known yet which versions are compatible with the caller. */
function pendingVersionCheck({ client: { selector }, options, target: { service, versions } }: CallPlan) {
  return versions?.check(selector.candidates(service), options?.filters);
}

function contextOf({ options, added, span, target }: CallPlan, tried: TriedNodeIds): PickContext {
  const baseContext = target.pickContext(options, tried);
  const context = added === undefined ? baseContext : withInterceptorRules(baseContext, added);
  if (span === undefined) return context;
  return { ...context, explain: span.explain, sharesDecision: options?.explain === undefined };
}

/**
 * Returns the pick context for a call by address. It omits the filters and weights of interceptors and the version
 * check, because they are meant for registry records.
 */
function contextAtAddress(plan: CallPlan, tried: TriedNodeIds): PickContext {
  return { ...contextOf({ ...plan, added: undefined }, tried), fits: undefined };
}

function withInterceptorRules(context: PickContext, added: NonNullable<CallPlan["added"]>): PickContext {
  const { service, endpoint, tried, strategy, ejection, explain, fits } = context;
  const filters = added.filters === undefined ? context.filters : [...context.filters, ...added.filters];
  const weights = context.weights === undefined
    ? added.weights
    : [...context.weights, ...added.weights ?? []];
  return { service, endpoint, filters, tried, weights, strategy, ejection, explain, fits };
}
