/**
 * Keeps using nodes whose records have expired only because they cannot reach the registry. A missing record may also
 * have been removed on purpose. Only the node knows which is the case, so it gets a health check.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { isObject, type Node, type ServiceRecord } from "../../base/model/record/record.ts";
import { applyChange } from "../../base/model/record/record_set.ts";
import { type Clock, sleep } from "../../base/system/clock.ts";
import type { Logger } from "../../base/log/log.ts";
import type { NodeState } from "./node_state.ts";
import type { AskHealth } from "./readiness_probes.ts";

/** Interval between health checks of a node that is retained without a record, in ms. */
export const RETAINED_NODE_CHECK_INTERVAL = 5_000;
/**
 * The timeouts of a health check, in ms. For a service's last node, the timeout equals the time for which muon.v1 keeps a
 * connection to a blocked node. For other nodes it is shorter, because a pending check keeps the process alive.
 */
const HEALTH_CHECK_TIMEOUTS = { usual: 2_000, ofLast: 30_000 } as const;
/** A node counts as having been blocked if its health check takes longer than this, in ms. */
const BLOCKED_THRESHOLD = 500;
/** How long to wait for the record of a node that was blocked to reappear, in ms. */
const RECORD_RETURN_WAIT = 3_000;

/** Options of {@link MissingNodes}. */
export interface MissingNodesOptions {
  /** Runs a health check on a node. */
  readonly ask: AskHealth;
  /** The clock that schedules the health checks. */
  readonly clock: Clock;
  /** Receives a warning for each node that is retained without a record. */
  readonly log: Logger;
  /** Returns whether the registry is unreachable for this process, so that it would not see a record reappear. */
  readonly isAway: () => boolean;
  /** Returns whether the service has no node left. */
  readonly isEmpty: () => boolean;
  /** Called when a node is added to the retained nodes, or removed from them. */
  readonly changed: () => void;
  /** Aborting this signal stops all health checks. */
  readonly signal: AbortSignal;
}

/** The nodes of one service that this client has called, and that the registry no longer lists. */
export class MissingNodes {
  readonly #options: MissingNodesOptions;
  /** A record for each retained node, by the node's address. */
  readonly #retainedRecords = new Map<string, ServiceRecord>();
  /** The nodes that were retained and have been dropped. Their removal must not start another health check. */
  readonly #droppedNodes = new WeakSet<Node>();
  readonly #pendingDecisions = new Set<Promise<void>>();

  constructor(options: MissingNodesOptions) {
    this.#options = options;
  }

  /**
   * Resolves when the next pending decision to retain or drop a node has been made; `undefined` if no decision is
   * pending.
   */
  get nextAnswer(): Promise<void> | undefined {
    return this.#pendingDecisions.size === 0 ? undefined : Promise.race(this.#pendingDecisions);
  }

  /**
   * Checks whether to retain a node that the registry has removed. It applies only to a node that runs muon, has
   * registered itself, and has responded to this client.
   */
  add(node: NodeState): void {
    const { muon, registry } = node.node.metadata;
    if (muon === undefined || registry === undefined || node.respondedAt === -Infinity) return;
    if (this.#droppedNodes.delete(node.node)) return;
    const decision: Promise<void> = this.#decideWhetherToRetain(node).catch(() => {}).finally(() =>
      this.#pendingDecisions.delete(decision)
    );
    this.#pendingDecisions.add(decision);
  }

  /**
   * Returns the registry's records together with the retained nodes. A node is no longer retained once the registry
   * lists its address again.
   */
  addTo(records: readonly ServiceRecord[]): readonly ServiceRecord[] {
    let mergedRecords = records;
    for (const [address, service] of this.#retainedRecords) {
      if (records.some(({ nodes }) => nodes.some((node) => node.address === address))) {
        this.#retainedRecords.delete(address);
      } else mergedRecords = applyChange(mergedRecords, { type: "update", service });
    }
    return mergedRecords;
  }

  async #decideWhetherToRetain(missing: NodeState): Promise<void> {
    const { clock, log, isEmpty, changed, signal } = this.#options;
    const { node, service } = missing;
    const beganAt = clock.now();
    if (
      !await this.#hasLostRegistry(
        missing,
        isEmpty() ? HEALTH_CHECK_TIMEOUTS.ofLast : HEALTH_CHECK_TIMEOUTS.usual,
      )
    ) {
      // If the last node was blocked, give its record time to reappear, while calls wait. Gossip removes a blocked
      // node, and adds it again when the node wakes up.
      if (isEmpty() && clock.now() - beganAt > BLOCKED_THRESHOLD) {
        await sleep(clock, RECORD_RETURN_WAIT, { signal });
      }
      return;
    }
    const record = { ...service, nodes: [node] };
    this.#retainedRecords.set(node.address, record);
    changed();
    if (this.#retainedRecords.get(node.address) !== record) return;
    log.warn("node kept without a record, as it could not renew the record in time", {
      service: service.name,
      node: node.id,
      address: node.address,
    });
    void this.#monitorRetainedNode(missing, record).catch(() => {}).then(() =>
      this.#dropRetainedRecord(record)
    );
  }

  /**
   * Repeats the health check while a node is retained. Resolves when the record is back, or should be back because the
   * node has reported twice in a row that it reaches the registry.
   */
  async #monitorRetainedNode(missing: NodeState, record: ServiceRecord): Promise<void> {
    const { clock, isAway, signal } = this.#options;
    for (let registeredReports = 0; registeredReports < 2;) {
      await sleep(clock, RETAINED_NODE_CHECK_INTERVAL, { signal, background: true });
      if (this.#retainedRecords.get(missing.node.address) !== record) return;
      const hasLostRegistry = await this.#hasLostRegistry(missing, HEALTH_CHECK_TIMEOUTS.usual).catch(
        (error) => {
          // Retain the node after a timeout, because it may only be busy. If the node is gone, the check fails with
          // another status.
          if (MuonError.from(error).status === "deadline_exceeded") return true;
          throw error;
        },
      );
      registeredReports = hasLostRegistry || isAway() ? 0 : registeredReports + 1;
    }
  }

  #dropRetainedRecord(record: ServiceRecord): void {
    const node = record.nodes[0]!;
    if (this.#retainedRecords.get(node.address) !== record) return;
    this.#retainedRecords.delete(node.address);
    this.#droppedNodes.add(node);
    this.#options.changed();
  }

  /** @throws If the node does not respond, or is not ready for calls. */
  async #hasLostRegistry(missing: NodeState, timeout: number): Promise<boolean> {
    const health = await this.#options.ask(missing, { timeout, endsWhenGone: true });
    this.#options.signal.throwIfAborted();
    if (!isObject(health) || health.status !== "ok" || health.unready !== undefined) {
      throw new Error("the node is not ready");
    }
    return health.unregistered === true;
  }
}
