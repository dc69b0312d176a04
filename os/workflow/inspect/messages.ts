/**
 * What operators ask about a workflow, and what they get: through `Debug.Workflows`, or at a Worker's `/.muon/workflows`.
 * Times are in ms since the epoch.
 *
 * @module
 */

import type { ExportedJournal, WorkflowBacklog } from "../../../runtime/model/workflow.ts";
import type { OpenTask, RunState, RunStatus } from "../flow.ts";

/** The actions that change a run. */
export const CHANGES: readonly string[] = ["cancel", "resume", "delete"];
/** A count ends here, so that it is cheap with any number of runs. */
export const MOST_COUNTED = 1_000;
/** The default and the largest number of runs on a page. */
export const PAGE_SIZE = { usual: 50, most: 500 } as const;

/** The response to each action. */
export interface Responses extends Readonly<Record<"cancel" | "resume" | "delete", { readonly id: string }>> {
  /** What needs attention. */
  readonly summary: WorkflowSummary;
  /** The runs that fit a filter. */
  readonly list: RunPage;
  /** One run with its time line. */
  readonly show: RunDetails;
  /** The whole journal of a run. */
  readonly export: ExportedJournal;
}

/** What an operator can do. */
export type Action = keyof Responses;

/** Chooses the runs of a list. */
export interface RunFilter {
  /** What their ids begin with. */
  readonly prefix?: string | undefined;
  /** Only runs in this state. */
  readonly state?: RunState | undefined;
  /** `next` of the page before. */
  readonly after?: string | undefined;
  /** The most runs to return. */
  readonly limit?: number | undefined;
}

/** A request of an operator. `list` takes a filter, `summary` nothing, and all other actions take the id of a run. */
export interface OperatorRequest<A extends Action = Action> extends RunFilter {
  /** What to do. */
  readonly action: A;
  /** Id of the run. */
  readonly id?: string | undefined;
}

/** What needs attention in a workflow. */
export interface WorkflowSummary extends WorkflowBacklog {
  /** The version of the code on the node that responds. */
  readonly version: number;
  /** How many of the {@link MOST_COUNTED} runs that are due first have a higher version. */
  readonly newer: number;
}

/** A run in a list. `open` has only its first tasks. */
export type ListedRun = Omit<RunStatus, "unread">;

/** Runs in the order of their ids. */
export interface RunPage {
  /** At most as many as the filter allows. */
  readonly runs: readonly ListedRun[];
  /** The id after which the search goes on. Even an empty page can have it. @default {there are no further runs} */
  readonly next?: string;
}

/** A step, sleep, wait or undo on a time line. */
export interface TimedTask extends OpenTask {
  /** `dropped`: the run has stopped waiting for the task. */
  readonly outcome: "open" | "ok" | "failed" | "timeout" | "dropped";
  /** For a step, when its first attempt began. */
  readonly began: number;
  /** When it ended. @default {it is open} */
  readonly ended?: number | undefined;
  /** Number of attempts that have failed. */
  readonly failures: number;
  /** When the latest of these attempts failed. */
  readonly failedAt: readonly number[];
  /** Why the last of them failed. */
  readonly reason?: string | undefined;
  /** The signal that a wait has taken. */
  readonly signal?: string | undefined;
}

/** One run, without its input and the outputs of its steps. */
export interface RunDetails extends RunStatus {
  /** The time on the node that responds. */
  readonly now: number;
  /** Whether somebody has canceled the run. It may still be undoing. */
  readonly canceled: boolean;
  /** When a node will look at the run by itself, or delete it after its end. @default {never, or a node works on it} */
  readonly due?: number | undefined;
  /** Id of its trace. */
  readonly trace?: string | undefined;
  /** Its latest tasks, in the order in which they began. */
  readonly tasks: readonly TimedTask[];
  /** Number of tasks that are left out. */
  readonly omitted: number;
}

/** Returns the response that some messages make up. Only a journal needs more than one message. */
export async function joined<A extends Action>(messages: AsyncIterable<unknown>): Promise<Responses[A]> {
  const parts = await Array.fromAsync(messages) as ExportedJournal[];
  const whole = parts.length === 1 ? parts[0] : { ...parts[0], facts: parts.flatMap(({ facts }) => facts) };
  return whole as Responses[A];
}
