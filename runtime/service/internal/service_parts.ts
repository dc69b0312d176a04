/**
 * The parts of one running service, as the code that reports on the service and stops it sees them.
 *
 * @module
 */

import type { Components } from "../../mesh/components.ts";
import type { JobStats } from "../../mesh/jobs.ts";
import type { MeshCore, Neighbour } from "../../mesh/mesh_core.ts";
import type { AnyResource } from "../../base/model/resource.ts";
import type { CallQueue } from "../../server/overload/call_queue.ts";
import type { RunningStreams } from "../../server/running_streams.ts";
import type { Server } from "../../server/server.ts";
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
  /** Queues incoming calls while the event loop is busy. It is `undefined` if queueing is turned off. */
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
  /** The handle through which this service coordinates with the other services of its process. */
  readonly neighbour: Neighbour | undefined;
  /** Resolves during a stop, when the last run of a job has ended. */
  readonly jobs: Promise<void>;
  /** The statistics of the runs of each job. */
  readonly jobStats: readonly JobStats[];
  /**
   * Announces the stop: aborts `ctx.stopping` of the handlers, and the signal that tells the parts to end their
   * background work.
   */
  announceStop(): void;
}
