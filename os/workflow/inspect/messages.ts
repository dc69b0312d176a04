/**
 * What operators ask about a workflow, and what they get: through `Debug.Workflows`, or at a Worker's `/.muon/workflows`.
 * Times are in ms since the epoch.
 *
 * @module
 */

import type { ExportedJournal, WorkflowBacklog } from "../../../runtime/model/workflow.ts";
import type { ChildRun, OpenTask, RunState, RunStatus } from "../flow.ts";

/** The actions that change a run. */
export const CHANGES: readonly string[] = ["cancel", "resume", "retry", "delete"];
/** The actions that can change many runs with one request. */
export const BULK_ACTIONS = ["retry", "resume", "cancel", "delete"] as const;
/** The most runs that one request changes. */
export const MOST_CHANGED = 100;
/** The value of {@link OperatorRequest.protocol}. */
export const PROTOCOL = 2;
/** A count ends here, so that it is cheap with any number of runs. */
export const MOST_COUNTED = 1_000;
/** The default and the largest number of runs on a page. */
export const PAGE_SIZE = { usual: 50, most: 500 } as const;

/** An action that can change many runs. */
export type BulkAction = typeof BULK_ACTIONS[number];

/** The response to the change of one run. */
export interface Changed {
  /** Id of the run. */
  readonly id: string;
  /** What the operator must beware of now. */
  readonly warning?: string;
}

/** The response to each action. A change of several `runs` responds with a {@link BulkOutcome} instead. */
export interface Responses extends Readonly<Record<BulkAction, Changed>> {
  /** What needs attention. */
  readonly summary: WorkflowSummary;
  /** The runs that fit a filter. */
  readonly list: RunPage;
  /** One run with its time line. */
  readonly show: RunDetails;
  /** The whole journal of a run. */
  readonly export: ExportedJournal;
  /** The runs that fit a filter, and that an action can change. */
  readonly select: Selection;
  /** Whether the index of failed runs is complete. If not, the next request continues the search. */
  readonly index: { readonly isComplete: boolean };
  /** The groups of the failed runs on one page of that index. */
  readonly failures: FailurePage;
  /** The workflows of all services that have due runs in the node's store, and are not `served`. */
  readonly orphans: { readonly orphans: readonly OrphanedWorkflow[] };
  /** Of the runs that are due next, those that will repeat a failed step or undo. The oldest run comes first. */
  readonly retried: Pick<RunPage, "runs">;
}

/** What an operator can do. */
export type Action = keyof Responses;

/** Chooses runs. A run must fit all fields. */
export interface RunCriteria {
  /** What their ids begin with. */
  readonly prefix?: string | undefined;
  /** Only runs in this state. */
  readonly state?: RunState | undefined;
  /** Only runs that have failed or are blocked in this step. */
  readonly step?: string | undefined;
  /** Only runs whose error belongs to this {@link FailureGroup.group}. */
  readonly group?: string | undefined;
  /** Only runs that this account has started. Beside an id, it says whose run is meant. */
  readonly account?: string | undefined;
  /** Only runs that have ended at least so many ms ago. */
  readonly olderThan?: number | undefined;
}

/** Chooses the runs of a list. */
export interface RunFilter extends RunCriteria {
  /** `next` of the page before. */
  readonly after?: string | undefined;
  /** Whether a list begins with the run that has started last. @default {the order of the ids} */
  readonly latest?: boolean | undefined;
  /** The most runs to return. */
  readonly limit?: number | undefined;
}

/**
 * A request of an operator. `list` and `select` take a filter, `failures` takes `after` and `limit`, `orphans` takes `served`,
 * and `summary`, `index` and `retried` take nothing. All other actions take the id of a run.
 */
export interface OperatorRequest<A extends Action = Action> extends RunFilter {
  /** What to do. */
  readonly action: A;
  /** Id of the run. */
  readonly id?: string | undefined;
  /** Without `account`, only a run that nobody owns is meant. @default {or else the only run with the id} */
  readonly exact?: boolean | undefined;
  /** With `resume`: the step that waits for an operator has not taken effect, and gets a new key. */
  readonly noEffect?: boolean | undefined;
  /** With `select`: the action for which the runs are chosen. */
  readonly for?: BulkAction | undefined;
  /** In the place of `id`: runs that `select` has returned. Those that no longer fit the filter are skipped. */
  readonly runs?: readonly SelectedRun[] | undefined;
  /** The workflows that some node has, as `service/name`. */
  readonly served?: readonly string[] | undefined;
  /** Makes a node of preview 4 refuse the request. Such a node does not know who owns a run. */
  readonly protocol?: typeof PROTOCOL | undefined;
}

/** A run that was chosen for an action. */
export interface SelectedRun {
  /** Its id in the store. */
  readonly id: string;
  /** Differs for a later run with that id, and after the run has failed once more or has got a new key. */
  readonly mark: number;
}

/** Runs that were chosen for an action, in the order of their ids. */
export interface Selection extends Pick<RunPage, "next"> {
  /** At most as many as the filter allows. */
  readonly runs: readonly SelectedRun[];
}

/** Runs that have refused an action for the same reason. */
export interface Refusal {
  /** The error, without the id of the run. */
  readonly reason: string;
  /** Number of runs. */
  readonly count: number;
  /** The ids of the first runs. */
  readonly ids: readonly string[];
}

/** What an action has done with some runs. */
export interface BulkOutcome {
  /** Number of runs that it has changed. */
  readonly done: number;
  /** Number of runs that had changed or gone since they were chosen. */
  readonly skipped: number;
  /** The other runs, the most frequent reason first. */
  readonly refused: readonly Refusal[];
  /** The deleted runs that must not be started again with the same cause, and why. @default {none} */
  readonly warned?: readonly Refusal[];
}

/** Failed runs whose steps and errors differ at most in ids, numbers and quoted texts. */
export interface FailureGroup {
  /** Chooses these runs in a filter. @default {the errors of the step are too various: choose by `step`} */
  readonly group?: string | undefined;
  /** Name of the step, with `…` for its numbers. @default {the method itself has thrown the error} */
  readonly step?: string | undefined;
  /** Their error, with `…` for the parts that may differ. */
  readonly error: string;
  /** Number of runs. */
  readonly count: number;
  /** How many of them have failed in the last day, or in the last seventh of a shorter retention. */
  readonly recent: number;
  /** When the last of them failed. */
  readonly latest: number;
  /** If all these runs are children, the workflow of their parents. Only a parent can be retried. */
  readonly parent?: string | undefined;
  /** Whether all these runs have undone a step, so that they cannot be retried. @default {false} */
  readonly hasUndone?: true | undefined;
  /** Whether the error is a bug or an outage, and not an answer such as `not_found`. */
  readonly isFault: boolean;
}

/** Some of the failed runs. */
export interface FailurePage extends Pick<RunPage, "next"> {
  /** In no order. A group may continue on further pages. */
  readonly groups: readonly FailureGroup[];
}

/** The failed runs of a workflow that the store still has. */
export interface FailureCount {
  /** Their number. */
  readonly failed: number;
  /** Their largest groups, the largest first. */
  readonly failures: readonly FailureGroup[];
  /** Whether the count has ended at its limit. @default {false} */
  readonly hasMoreFailed?: true | undefined;
}

/** Says who a run belongs to. */
export interface RunAccount {
  /** The account that has started the run. */
  readonly account?: string | undefined;
  /** Whether other accounts may have runs with the same id. @default {false} */
  readonly isOwned?: true | undefined;
}

/** What needs attention in a workflow. */
export interface WorkflowSummary extends WorkflowBacklog {
  /** The version of the code on the node that responds. */
  readonly version: number;
  /** How many of the {@link MOST_COUNTED} runs that are due first have a higher version, and have not ended. */
  readonly newer: number;
}

/** A workflow that has due runs, and that no node has. */
export interface OrphanedWorkflow extends Pick<WorkflowBacklog, "overdue"> {
  /** Name of its service. */
  readonly service: string;
  /** Its stored name. */
  readonly workflow: string;
  /** Number of its due runs, without those that have ended unless all have, up to {@link MOST_COUNTED}. */
  readonly due: number;
  /** Whether all these runs have ended, and are only due for their deletion. */
  readonly haveEnded: boolean;
}

/** A run in a list. `open` has only its first tasks. */
export type ListedRun = Omit<RunStatus, "unread"> & RunAccount;

/** Runs in the order of their ids, or the latest first. */
export interface RunPage {
  /** At most as many as the filter allows. */
  readonly runs: readonly ListedRun[];
  /** Where the search goes on. Even an empty page can have it. @default {there are no further runs} */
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
export interface RunDetails extends RunStatus, RunAccount {
  /** The time on the node that responds. */
  readonly now: number;
  /** Whether somebody has canceled the run. It may still be undoing. */
  readonly canceled: boolean;
  /** When a node will look at the run by itself, or delete it after its end. @default {never, or a node works on it} */
  readonly due?: number | undefined;
  /** The run that has started it with `flow.call`. It has `account` if that owns the run. */
  readonly parent?: ChildRun | undefined;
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
