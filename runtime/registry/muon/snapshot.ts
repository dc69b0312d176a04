/**
 * The messages of `Registry.Snapshot`, with which the registry `muon` reads the service `muon.discovery`.
 *
 * @module
 */

import type { ServiceRecord } from "../../model/record/record.ts";

/** Name of the service. */
export const DISCOVERY = "muon.discovery";

/** Most names in a request. A client that needs more asks for all. */
export const MOST_NAMES = 256;

/** Asks for the current records. */
export interface SnapshotRequest {
  /** The caller's namespace, which must be that of the service. @default {none} */
  readonly namespace?: string | undefined;
  /** Names of the services. @default {all} */
  readonly services?: readonly string[] | undefined;
  /** The `tag` of the previous response. @default {none} */
  readonly tag?: string | undefined;
}

/** The current records. */
export interface Snapshot {
  /** Identifies the process that responds. After a restart it may not know all nodes yet. */
  readonly instance: string;
  /** Changes when the records change, like an ETag. */
  readonly tag: string;
  /** Missing if the request had the same `tag`. */
  readonly records?: readonly ServiceRecord[];
  /** How long a reader has not reached its writer, in ms. Missing while its copy is current. */
  readonly away?: number;
}
