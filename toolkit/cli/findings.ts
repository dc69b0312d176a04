/**
 * The findings that `muon doctor` and the dashboard report, and the mesh snapshot from which the checks derive them.
 *
 * @module
 */

import type { Node, Registry, ServiceRecord } from "../../plugin.ts";
import type { LetterList } from "../../runtime/base/model/event.ts";
import type { NodeStatistics } from "../dashboard/stats.ts";
import type { Backlog } from "../inspect/backlog.ts";
import type { NodeQueryOptions } from "../inspect/dead_letters.ts";
import type { CommandLineWithTimeout } from "../inspect/describe_record.ts";
import type { NodeResponse } from "./nodes.ts";

/** Something that a check has found. `muon doctor` prints `ok`, `what`, `next` and `cause`. */
export interface Finding {
  /**
   * The severity. `true`: all is well. `warn`: somebody should look at the finding. `false`: a failure, which makes
   * `muon doctor` exit with code 1.
   */
  readonly ok: boolean | "warn";
  /** A description of what the check has found. */
  readonly what: string;
  /** Advice on what the user should do next. */
  readonly next?: string;
  /** Whether work is failing or waiting right now, although `ok` is only `warn`. @default {false} */
  readonly isUrgent?: boolean;
  /** The text of the error that caused the problem. @default {none is known} */
  readonly cause?: string | undefined;
  /**
   * The subject of the finding, so that the dashboard can link to the subject's page.
   * @default {nothing that has a page}
   */
  readonly about?: FindingSubject;
}

/** What a finding is about: a service, one of its methods, jobs, subscriptions or workflows, or events in general. */
export interface FindingSubject {
  /** The kind of subject. `failure` means failed calls, deliveries or job runs, and `absence` a called service without a node. */
  readonly kind: "service" | "absence" | "failure" | "events" | "workflow";
  readonly service?: string;
  /** The name of the endpoint, job, topic or workflow. */
  readonly name?: string;
}

/**
 * A snapshot of the mesh, which is the input of all checks. Its `records` contain only the nodes that the checks may
 * query further.
 */
export interface MeshSnapshot extends NodeQueryOptions {
  readonly commandLine: CommandLineWithTimeout;
  readonly registry: Pick<Registry, "name" | "namespace" | "away" | "unreadable">;
  /** All records in the registry. */
  readonly registeredRecords: readonly ServiceRecord[];
  /** The responses to `Debug.Stats`. */
  readonly answers: readonly NodeResponse<NodeStatistics>[];
  /** The short id of each node. */
  readonly shortIdByNode: ReadonlyMap<Node, string>;
  /** Set by a tool that runs the checks repeatedly, such as the dashboard. @default {the tool runs the checks once} */
  readonly watching?: DashboardState;
}

/**
 * The data that the dashboard passes to the checks: statistics from earlier polls, and what it has already read for its
 * pages.
 */
export interface DashboardState {
  /** Each node's counters as they were up to a minute ago, by the node's id. */
  readonly earlier: ReadonlyMap<string, NodeStatistics>;
  readonly deadLetters: Promise<LetterList>;
  readonly backlog: Promise<Backlog>;
}
