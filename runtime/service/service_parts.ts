/**
 * The parts of one service, as its report and its stop use them.
 *
 * @module
 */

import type { Components } from "../mesh/components.ts";
import type { JobStats } from "../mesh/jobs.ts";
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
  /** The registry, the broker and the other plugins. */
  readonly components: Components;
  /** Makes the calls of handlers, and publishes their events. */
  readonly mesh: MeshCore;
  /** Handles incoming calls. */
  readonly server: Server;
  /** Holds calls while the thread is busy; `undefined` if it is turned off. */
  readonly queue: CallQueue | undefined;
  /** The streams that handlers send. */
  readonly streams: RunningStreams;
  /** The listeners. */
  readonly ports: Ports;
  /** The subscriptions to events. */
  readonly subscriptions: Subscriptions;
  /** The events that wait in this process and in its outboxes. */
  readonly backlog: Backlog;
  /** Runs the readiness checks. */
  readonly readiness: Readiness;
  /** The node's records in the registry. */
  readonly own: OwnRecords;
  /** This service, as the other services of its process see it. */
  readonly neighbour: Neighbour | undefined;
  /** Resolves when the last run of a job has ended, after the stop has begun. */
  readonly jobs: Promise<void>;
  /** Count the runs of the jobs. */
  readonly jobStats: readonly JobStats[];
  /** Aborts `ctx.stopping` of the handlers, and the signal at which the parts end their own work. */
  announceStop(): void;
}
