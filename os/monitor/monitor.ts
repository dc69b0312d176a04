/**
 * The monitor: which nodes are up, not ready, silent or gone.
 *
 * @module
 */

import type { Stats } from "../../runtime/server/debug.ts";
import type { NodeName } from "../shared/registered_nodes.ts";

/**
 * State of a node.
 *
 * - `up`: the node responds, and its readiness checks pass. The monitor does not run the checks of a node with `ops:
 *   false`.
 * - `not ready`: the node responds, but a check fails, or the node is starting or stopping.
 * - `silent`: the node is registered, but did not respond to two calls in a row.
 * - `gone`: the node has left the registry.
 * - `unknown`: the node's first check has not finished.
 */
export type NodeState = "up" | "not ready" | "silent" | "gone" | "unknown";

/** What the monitor knows of a node. */
export interface NodeHealth extends NodeName {
  /** The version of the node's service. */
  readonly version: string;
  /** The node's `host:port`. */
  readonly address: string;
  /** The node's current state. */
  readonly state: NodeState;
  /** When the monitor first saw this state, in ms since the epoch. */
  readonly since: number;
  /**
   * The reason for each failing check, by the check's name, as in `/readyz`. For a silent node, the failing check is
   * named `response`.
   */
  readonly failing: Readonly<Record<string, string>>;
}

/** A node whose state has changed, or whose set of failing checks has changed. */
export interface NodeChange extends NodeHealth {
  /** The node's previous state; `unknown` for a new node, and at the start of a watch. */
  readonly previous: NodeState;
}

/** What the monitor knows of a service. */
export interface ServiceHealth {
  /** The service's name. */
  readonly service: string;
  /** `up` if all registered nodes of the service are up, `degraded` if only some are, and `down` if none is. */
  readonly state: "up" | "degraded" | "down";
  /** The service's nodes, sorted by id. A node that is gone stays listed for 5 minutes. */
  readonly nodes: readonly NodeHealth[];
}

/** The counters of a node, as in `Debug.Stats`. */
export interface NodeStats extends NodeName {
  /** The counters. `cpu` is missing if the node does not report it. */
  readonly stats?: Pick<Stats, "uptime" | "requests" | "errors" | "inflight" | "cpu">;
  /** Why `stats` is missing. */
  readonly error?: string;
}

/**
 * Checks every node in the registry every 10 seconds. Its methods reject with `unavailable` until it can read the
 * registry.
 */
export interface Monitor {
  /** Returns the health of all services, sorted by name. */
  services(): Promise<readonly ServiceHealth[]>;
  /** Returns the health of one service. A service without nodes is `down`. */
  status(service: string): Promise<ServiceHealth>;
  /** As {@link Monitor.status}, but checks the nodes now. */
  check(service: string): Promise<ServiceHealth>;
  /** Requests the counters of a service's nodes. */
  stats(service: string): Promise<readonly NodeStats[]>;
  /** Yields the current state of each node, then each change. Aborting the signal ends the iteration without an error. */
  watch(options?: { readonly service?: string; readonly signal?: AbortSignal }): AsyncIterable<NodeChange>;
}
