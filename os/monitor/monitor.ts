/**
 * The monitor: which nodes are up, not ready, silent or gone.
 *
 * @module
 */

import type { Stats } from "../../runtime/server/debug.ts";
import type { NodeName } from "../nodes/places.ts";

/**
 * State of a node.
 *
 * - `up`: it responds, and its readiness checks pass. The monitor does not run the checks of a node with `ops: false`.
 * - `not ready`: it responds, but a check fails, or it is starting or stopping.
 * - `silent`: it is registered, but did not respond to two calls in a row.
 * - `gone`: it has left the registry.
 * - `unknown`: its first check has not ended.
 */
export type NodeState = "up" | "not ready" | "silent" | "gone" | "unknown";

/** What the monitor knows of a node. */
export interface NodeHealth extends NodeName {
  /** Version of its service. */
  readonly version: string;
  /** Its `host:port`. */
  readonly address: string;
  /** Its state. */
  readonly state: NodeState;
  /** When the monitor first saw this state, in ms since the epoch. */
  readonly since: number;
  /** The reasons by check, as in `/readyz`. A silent node has the check `response`. */
  readonly failing: Readonly<Record<string, string>>;
}

/** A node whose state has changed, or for which other checks fail. */
export interface NodeChange extends NodeHealth {
  /** Its state before; `unknown` for a new node, and at the start of a watch. */
  readonly previous: NodeState;
}

/** What the monitor knows of a service. */
export interface ServiceHealth {
  /** Its name. */
  readonly service: string;
  /** Whether all of its registered nodes are up, some, or none. */
  readonly state: "up" | "degraded" | "down";
  /** Its nodes, by id. A node that is gone is listed for 5 minutes. */
  readonly nodes: readonly NodeHealth[];
}

/** The counters of a node, as in `Debug.Stats`. */
export interface NodeStats extends NodeName {
  /** The counters. `cpu` is missing if the node does not report it. */
  readonly stats?: Pick<Stats, "uptime" | "requests" | "errors" | "inflight" | "cpu">;
  /** Why there are none. */
  readonly error?: string;
}

/** Checks every node in the registry each 10 seconds. Its methods reject with `unavailable` until it can read the registry. */
export interface Monitor {
  /** Returns all services, by name. */
  services(): Promise<readonly ServiceHealth[]>;
  /** Returns one service. Without nodes it is `down`. */
  status(service: string): Promise<ServiceHealth>;
  /** As {@link Monitor.status}, but checks the nodes now. */
  check(service: string): Promise<ServiceHealth>;
  /** Asks the nodes of a service for their counters. */
  stats(service: string): Promise<readonly NodeStats[]>;
  /** Yields the current state of each node, then each change. The signal ends it without an error. */
  watch(options?: { readonly service?: string; readonly signal?: AbortSignal }): AsyncIterable<NodeChange>;
}
