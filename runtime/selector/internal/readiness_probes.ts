/**
 * Probes nodes for readiness when their registry cannot report it, as with DNS or a fixed list of addresses.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { UNLISTED } from "../../base/model/record/foreign_nodes.ts";
import { isObject } from "../../base/model/record/record.ts";
import type { Registry } from "../../registry/registry.ts";
import { type Clock, type Timer, waitAtMost } from "../../base/system/clock.ts";
import type { CandidateGroup } from "./candidates.ts";
import type { NodeState } from "./node_state.ts";
import type { Candidate } from "../selector.ts";

/** Interval between two probes of a node, in ms. */
const PROBE_INTERVAL = 1_000;
/**
 * Interval between two probes of a node that has no `Debug.Health`, in ms. It is still probed, because another program
 * may take over its address.
 */
const NO_HEALTH_ENDPOINT_INTERVAL = 60_000;
/** Maximum time that the first call to a service waits for the results of the probes, in ms. */
const MAX_FIRST_CALL_WAIT = 250;
/** How long a node outside the subset is still probed after its last call, in ms. */
const RECENTLY_USED_WINDOW = 60_000;
/** Maximum number of cached results. At the limit, the whole cache is cleared. */
const MAX_RESULTS = 10_000;

/** The reason for not being ready that is given for a node that has not responded to a probe. */
export const NO_RESPONSE = "no response";

/** How long a health check waits for the node's response. */
export interface AskOptions {
  /** The timeout, in ms. */
  readonly timeout: number;
  /**
   * Whether the check fails before its timeout if the node turns out to be gone, or cannot be connected to within a
   * second.
   */
  readonly endsWhenGone: boolean;
}

/** Calls `Debug.Health` of a node. */
export type AskHealth = (node: Candidate, options?: AskOptions) => Promise<unknown>;

/**
 * The cached result of each node's last probe and the time of its next probe, by service and address. On the edge, this
 * cache outlives a request.
 */
export type ProbeResults = Map<string, { unready: string | undefined; next: number }>;

/** Options of {@link ReadinessProbes}. */
export interface ReadinessProbesOptions {
  /** The nodes of one service. */
  readonly nodes: CandidateGroup;
  /** The registry that lists the nodes. */
  readonly registry: Pick<Registry, "readOnly">;
  /** Runs a health check on a node. */
  readonly ask: AskHealth;
  /** The cache for the results of the probes. */
  readonly results: ProbeResults;
  /** The clock that schedules the probes. */
  readonly clock: Clock;
}

/**
 * Probes each new node, and then, once a second, the nodes that this client uses. A service with only one node is never
 * probed.
 */
export class ReadinessProbes {
  readonly #options: ReadinessProbesOptions;
  readonly #pendingProbes = new Map<NodeState, Promise<void>>();
  readonly #probedNodes = new WeakSet<NodeState>();
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(options: ReadinessProbesOptions) {
    this.#options = options;
  }

  /** Probes the nodes that are due, and schedules the next round. Call it after each change of the nodes. */
  update(): void {
    const { nodes, clock } = this.#options;
    this.#timer?.cancel();
    if (this.#isStopped) return;
    const nodesToProbe = nodes.all.filter((node) => this.#needsProbe(node));
    if (nodes.size < 2 || nodesToProbe.length === 0) {
      for (const node of nodesToProbe) this.#setUnready(node, undefined);
      return;
    }
    const preferredNodes = new Set(nodes.preferred);
    const now = clock.now();
    for (const node of nodesToProbe) {
      const isUsed = preferredNodes.has(node) || node.inflight > 0 ||
        now - node.respondedAt < RECENTLY_USED_WINDOW;
      if (isUsed || node.unready !== undefined || !this.#probedNodes.has(node)) this.#probeNode(node, now);
    }
    this.#timer = clock.after(PROBE_INTERVAL, () => this.update());
  }

  /**
   * Waits for the probes in progress, but only for a short time, because a silent node must not delay calls to the
   * other nodes.
   */
  async settled(): Promise<void> {
    if (this.#pendingProbes.size === 0) return;
    await waitAtMost(this.#options.clock, MAX_FIRST_CALL_WAIT, Promise.all(this.#pendingProbes.values()), {
      background: false,
    });
  }

  /** Stops probing. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** Whether a node needs probes: it may run muon, and has not written its registry record itself. */
  #needsProbe({ node: { metadata }, service }: NodeState): boolean {
    if (metadata.muon === undefined) return false;
    if (service.metadata[UNLISTED] === "true") return true;
    return this.#options.registry.readOnly === true && metadata.registry === undefined;
  }

  #probeNode(node: NodeState, now: number): void {
    const { results, ask } = this.#options;
    const key = `${node.service.name} ${node.node.address}`;
    const result = results.get(key) ?? { unready: NO_RESPONSE, next: now };
    if (results.size >= MAX_RESULTS) results.clear();
    results.set(key, result);
    this.#probedNodes.add(node);
    this.#setUnready(node, result.unready);
    if (now < result.next || this.#pendingProbes.has(node)) return;
    result.next = now + PROBE_INTERVAL;
    const probe = ask(node).then(unreadyReasonOf, (error): string | undefined => {
      const { status } = MuonError.from(error);
      if (status === "unavailable" || status === "deadline_exceeded") return NO_RESPONSE;
      if (status === "unimplemented" || status === "not_found") {
        result.next = now + NO_HEALTH_ENDPOINT_INTERVAL;
      }
      // Keep the previous result after other errors, such as overload, because they say nothing about the node's
      // readiness checks. They do show that the node responds.
      return result.unready === NO_RESPONSE && status !== "canceled" ? undefined : result.unready;
    }).then((unready) => {
      this.#pendingProbes.delete(node);
      result.unready = unready;
      this.#setUnready(node, unready);
    });
    this.#pendingProbes.set(node, probe);
  }

  #setUnready(node: NodeState, unready: string | undefined): void {
    if (node.probedUnready === unready) return;
    node.probedUnready = unready;
    this.#options.nodes.healthChanged();
  }
}

/**
 * Returns why a node is not ready according to its `Debug.Health` response, or `undefined` if it is ready. A program in
 * another language may return anything.
 */
function unreadyReasonOf(health: unknown): string | undefined {
  if (!isObject(health)) return undefined;
  if (health.status === "starting" || health.status === "stopping") return health.status;
  return isObject(health.unready) ? Object.keys(health.unready).sort().join(", ") : undefined;
}
