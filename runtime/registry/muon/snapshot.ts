/**
 * The request and response of `Registry.Snapshot`, the method with which the `muon` registry reads from the service
 * `muon.discovery`.
 *
 * @module
 */

import type { ServiceRecord } from "../../base/model/record/record.ts";

/** Name of the discovery service. */
export const DISCOVERY_SERVICE = "muon.discovery";

/** Maximum number of service names in a request. A client that needs more services requests all of them. */
export const MAX_SNAPSHOT_SERVICES = 256;

/** A request for the current service records. */
export interface SnapshotRequest {
  /** The caller's namespace, which must match the namespace of `muon.discovery`. @default {none} */
  readonly namespace?: string | undefined;
  /** Names of the services. @default {all} */
  readonly services?: readonly string[] | undefined;
  /** The `tag` of the previous response. @default {none} */
  readonly tag?: string | undefined;
}

/** The response with the current service records. */
export interface Snapshot {
  /**
   * Identifies the process that responds. A new value means a restart, after which the process may not know all nodes
   * yet.
   */
  readonly instance: string;
  /** Changes when the records change, like an ETag. */
  readonly tag: string;
  /** The service records. They are left out if the request had the current `tag`. */
  readonly records?: readonly ServiceRecord[];
  /**
   * For how long a read-only server has been unable to reach the writable server, in ms. Left out while its copy is up
   * to date.
   */
  readonly away?: number;
}
