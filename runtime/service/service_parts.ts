/**
 * The parts of one service, as its report and its stop use them.
 *
 * @module
 */

import type { Components } from "../mesh/components.ts";
import type { MeshCore } from "../mesh/mesh_core.ts";
import type { Neighbour } from "../mesh/neighbours.ts";
import type { AnyResource } from "../model/resource.ts";
import type { CallQueue } from "../server/overload/call_queue.ts";
import type { RunningStreams } from "../server/running_streams.ts";
import type { Server } from "../server/server.ts";
import type { Backlog } from "./backlog.ts";
import type { OwnRecords } from "./own_records.ts";
import type { Ports } from "./ports.ts";
import type { Readiness } from "./readiness.ts";
import type { ServiceRuntimeOptions } from "./start_options.ts";
import type { Subscriptions } from "./subscriptions.ts";

/** The parts that `ServiceRuntime` creates. */
export interface ServiceParts {
  /** The options, the system, and the services that are served. */
  readonly how: ServiceRuntimeOptions;
  /** Id of the node. */
  readonly id: string;
  /** The resources that the services and their interceptors use. */
  readonly uses: readonly AnyResource[];
  readonly components: Components;
  readonly mesh: MeshCore;
  readonly server: Server;
  readonly queue: CallQueue | undefined;
  readonly streams: RunningStreams;
  readonly ports: Ports;
  readonly subscriptions: Subscriptions;
  readonly backlog: Backlog;
  readonly readiness: Readiness;
  /** The node's records in the registry. */
  readonly own: OwnRecords;
  /** This service, as the other services of its process see it. */
  readonly neighbour: Neighbour | undefined;
  /** Resolves when the last run of a job has ended, after the stop has begun. */
  readonly jobs: Promise<void>;
  /** Aborts `ctx.stopping` of the handlers, and the signal at which the parts end their own work. */
  announceStop(): void;
}
