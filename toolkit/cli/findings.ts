/**
 * What `muon doctor` and the dashboard report, and what they know when they look for it.
 *
 * @module
 */

import type { Node, Registry, ServiceRecord } from "../../plugin.ts";
import type { LetterList } from "../../runtime/model/event.ts";
import type { Counted } from "../dashboard/stats.ts";
import type { Backlog } from "../inspect/backlog.ts";
import type { Asking } from "../inspect/dead_letters.ts";
import type { LineWithTimeout } from "../inspect/describe_record.ts";
import type { NodeAnswer } from "./nodes.ts";

/** Something that a check has found. `muon doctor` prints the first three fields, and the cause. */
export interface Finding {
  /** Whether it is well; `warn`: somebody should look at it. `false` makes `muon doctor` end with 1. */
  readonly ok: boolean | "warn";
  /** What was found. */
  readonly what: string;
  /** What to do. */
  readonly next?: string;
  /** Whether work fails or waits now, although `ok` is only `warn`. @default {false} */
  readonly isUrgent?: boolean;
  /** The text of the error behind it. @default {none is known} */
  readonly cause?: string | undefined;
  /** What it is about, so that the dashboard can link to that. @default {nothing that has a page} */
  readonly about?: Subject;
}

/** A service, one of its methods, jobs, subscriptions or workflows, or events in general. */
export interface Subject {
  /** `failure`: calls, deliveries or runs of a job that have failed. */
  readonly kind: "service" | "failure" | "events" | "workflow";
  readonly service?: string;
  /** The endpoint, job, topic or workflow. */
  readonly name?: string;
}

/** One look at the mesh, from which all checks start. Its `records` are those of the nodes that further calls may ask. */
export interface Survey extends Asking {
  readonly line: LineWithTimeout;
  readonly registry: Pick<Registry, "name" | "namespace" | "away" | "unreadable">;
  /** All records in the registry. */
  readonly registered: readonly ServiceRecord[];
  /** The responses to `Debug.Stats`. */
  readonly answers: readonly NodeAnswer<Counted>[];
  /** The short id of each node. */
  readonly ids: ReadonlyMap<Node, string>;
  /** Set by a tool that looks again and again. @default {the tool looks once} */
  readonly watching?: Watching;
}

/** What the dashboard knows from earlier looks, and has read for its pages anyway. */
export interface Watching {
  /** What each node had counted up to a minute ago, by the node's id. */
  readonly earlier: ReadonlyMap<string, Counted>;
  readonly letters: Promise<LetterList>;
  readonly backlog: Promise<Backlog>;
}
