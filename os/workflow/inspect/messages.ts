/**
 * The requests that operators send about a workflow, and their responses. They go through `Debug.Workflows`, or to a
 * Worker's `/.muon/workflows`. Times are in ms since the epoch.
 *
 * @module
 */

import type { ExportedJournal, WorkflowBacklog } from "../../../runtime/server/workflows.ts";
import type { ChildRun, OpenTask, RunState, RunStatus, RunUpdate } from "../flow.ts";
import type { PauseState } from "../store/pause_flag.ts";

/** The actions that change a run. */
export const RUN_CHANGING_ACTIONS: readonly string[] = ["cancel", "resume", "retry", "delete"];
/** The actions that pause a whole workflow, and end its pause. */
export const PAUSE_ACTIONS = ["pause", "unpause"] as const;
/** The actions that can change many runs with one request. */
export const BULK_ACTIONS = ["retry", "resume", "cancel", "delete"] as const;
/** The actions that take `force`. */
export const FORCED_ACTIONS: readonly string[] = ["cancel", "delete"];
/** The maximum number of runs that one request changes. */
export const MAX_CHANGED_RUNS = 100;
/** Counting stops at this number of runs, so that a count stays cheap however many runs exist. */
export const MAX_COUNTED_RUNS = 1_000;
/** The default and the largest number of runs on a page. */
export const PAGE_SIZE = { usual: 50, most: 500 } as const;

/** An action that can change many runs. */
export type BulkAction = typeof BULK_ACTIONS[number];

/** One of {@link PAUSE_ACTIONS}. */
export type PauseAction = typeof PAUSE_ACTIONS[number];

/** The response to the change of one run. */
export interface RunChangeResponse extends Pick<WorkflowSummary, "pausedAt"> {
  /** Id of the run. */
  readonly id: string;
}

/** The response to each action. A change of several `runs` responds with a {@link BulkOutcome} instead. */
export interface OperatorResponses
  extends Readonly<Record<BulkAction, RunChangeResponse>>, Readonly<Record<PauseAction, PauseState>> {
  /** The figures that show whether the workflow needs attention. */
  readonly summary: WorkflowSummary;
  /** The runs that match a filter. */
  readonly list: RunPage;
  /** One run with its timeline. */
  readonly show: RunDetails;
  /** The whole journal of a run. */
  readonly export: ExportedJournal;
  /** The runs that match a filter, and that an action can change. */
  readonly select: RunSelection;
  /** Whether the index of failed runs is complete. If not, the next request continues the search. */
  readonly index: { readonly isComplete: boolean };
  /** The failure groups of the runs on one page of the index of failed runs. */
  readonly failures: FailurePage;
  /** The workflows of any service that have due runs in the node's store, but are not listed in the request's `served`. */
  readonly orphans: { readonly orphans: readonly OrphanedWorkflow[] };
  /** The runs that will retry a failed step or undo, among the runs that are due next. The oldest run comes first. */
  readonly retried: Pick<RunPage, "runs">;
}

/** The name of an action that an operator can request. */
export type OperatorAction = keyof OperatorResponses;

/** Criteria that select runs. A run must match all fields. */
export interface RunCriteria {
  /** Only runs whose ids begin with this prefix. */
  readonly prefix?: string | undefined;
  /** Only runs in this state. A queued run matches only `queued`, because it is shown with that state. */
  readonly state?: RunState | "queued" | undefined;
  /** Only runs that have failed or are blocked in this step. */
  readonly step?: string | undefined;
  /** Only runs whose error belongs to this {@link FailureGroup.group}. */
  readonly group?: string | undefined;
  /** Only runs that this account has started. Together with an id, it names the account that the run belongs to. */
  readonly account?: string | undefined;
  /** Only runs that ended at least this many ms ago. */
  readonly olderThan?: number | undefined;
}

/** The criteria, order and paging of a list of runs. */
export interface RunFilter extends RunCriteria {
  /** The cursor `next` of the previous page. */
  readonly after?: string | undefined;
  /** Whether a list begins with the run that has started last. @default {the order of the ids} */
  readonly latest?: boolean | undefined;
  /** The maximum number of runs to return. */
  readonly limit?: number | undefined;
}

/**
 * A request of an operator. `list` and `select` take a filter, `failures` takes `after` and `limit`, `orphans` takes `served`,
 * and `summary`, `index`, `retried`, `pause` and `unpause` take nothing. All other actions take the id of a run.
 */
export interface OperatorRequest<A extends OperatorAction = OperatorAction> extends RunFilter {
  /** What to do. */
  readonly action: A;
  /** Id of the run. */
  readonly id?: string | undefined;
  /**
   * Whether an id without `account` refers only to a run that belongs to no account.
   * @default {if there is no such run, the id refers to the only run that has it}
   */
  readonly exact?: boolean | undefined;
  /** With `resume`: declares that the step which waits for an operator has not taken effect. The step gets a new key. */
  readonly noEffect?: boolean | undefined;
  /**
   * With `delete`: also deletes a run that has undone a step. With `cancel`: the run gives up the children in other
   * services that it cannot reach.
   */
  readonly force?: boolean | undefined;
  /** With `select`: the action for which the runs are chosen. */
  readonly for?: BulkAction | undefined;
  /** Instead of `id`: runs that `select` has returned. Runs that no longer match the filter are skipped. */
  readonly runs?: readonly SelectedRun[] | undefined;
  /** With `orphans`: the workflows that at least one node serves, as `service/name`. */
  readonly served?: readonly string[] | undefined;
}

/** A run that was chosen for an action. */
export interface SelectedRun {
  /** The id under which the run is stored. */
  readonly id: string;
  /**
   * A number that shows whether the run has changed since it was selected. It differs for a later run with the same id,
   * and after the run has failed again or a step has got a new key.
   */
  readonly mark: number;
  /** In a selection for `cancel`: whether a node has begun the run, so that it may have steps to undo. */
  readonly hasBegun?: true;
}

/** Runs that were chosen for an action, in the order of their ids. */
export interface RunSelection extends Pick<RunPage, "next"> {
  /** The selected runs, up to the filter's limit. */
  readonly runs: readonly SelectedRun[];
}

/** A group of runs for which an action was refused for the same reason. */
export interface RefusedRuns {
  /** The error message, without the id of the run. */
  readonly reason: string;
  /** Number of runs. */
  readonly count: number;
  /** The ids of the first runs in the group. */
  readonly ids: readonly string[];
}

/** The outcome of an action on several runs. */
export interface BulkOutcome {
  /** Number of runs that the action has changed. */
  readonly done: number;
  /** Number of runs that were skipped, because they had changed or been deleted since they were selected. */
  readonly skipped: number;
  /** The runs for which the action was refused, grouped by reason, the most frequent reason first. */
  readonly refused: readonly RefusedRuns[];
}

/** Failed runs whose steps and errors differ at most in ids, numbers and quoted texts. */
export interface FailureGroup {
  /**
   * The id of the group, which selects these runs in a filter.
   * @default {the step has too many different errors: filter by `step` instead}
   */
  readonly group?: string | undefined;
  /** Name of the step, with `…` for its numbers. @default {the method itself has thrown the error} */
  readonly step?: string | undefined;
  /** The error message of these runs, with `…` for the parts that may differ. */
  readonly error: string;
  /** Number of runs. */
  readonly count: number;
  /** How many of these runs failed in the last day, or in the last seventh of the retention period if that is shorter. */
  readonly recent: number;
  /** When the most recent of these runs failed. */
  readonly latest: number;
  /** If all these runs are children, the workflow of their parents. Only a parent can be retried. */
  readonly parent?: string | undefined;
  /** Whether all these runs are children of runs in other services, so that they cannot be retried. @default {false} */
  readonly hasRemoteParent?: true | undefined;
  /** Whether each of these runs has a failed or canceled child in another service, so that none can be retried. @default {false} */
  readonly hasFailedRemoteChild?: true | undefined;
  /** Whether all these runs have undone a step, so that they cannot be retried. @default {false} */
  readonly hasUndone?: true | undefined;
  /** Whether the error is a bug or an outage, rather than a deliberate error such as `not_found`. */
  readonly isFault: boolean;
}

/** The failure groups of one page of failed runs. */
export interface FailurePage extends Pick<RunPage, "next"> {
  /** The failure groups, unordered. A group may continue on later pages. */
  readonly groups: readonly FailureGroup[];
}

/** A summary of a workflow's failed runs that are still in the store. */
export interface FailureCount {
  /** The number of failed runs. */
  readonly failed: number;
  /** The largest failure groups, the largest first. */
  readonly failures: readonly FailureGroup[];
  /** Whether counting stopped at its limit, so that there may be more failed runs. @default {false} */
  readonly hasMoreFailed?: true | undefined;
}

/** The account that a run belongs to. */
export interface RunAccount {
  /** The account that has started the run. */
  readonly account?: string | undefined;
  /**
   * Whether the run's id is scoped to its account, so that other accounts may have runs with the same id.
   * @default {false}
   */
  readonly isOwned?: true | undefined;
}

/** The figures that show whether a workflow needs attention. */
export interface WorkflowSummary extends WorkflowBacklog {
  /** The version of the code on the node that responds. */
  readonly version: number;
  /**
   * How many live runs have a higher version than the responding node. Only the {@link MAX_COUNTED_RUNS} runs that are due
   * first are counted.
   */
  readonly newer: number;
  /** When an operator paused the workflow. @default {it is not paused} */
  readonly pausedAt?: number;
}

/** A workflow that has due runs, but that no node serves. */
export interface OrphanedWorkflow extends Pick<WorkflowBacklog, "overdue"> {
  /** The name of the workflow's service. */
  readonly service: string;
  /** The name under which the workflow is stored. */
  readonly workflow: string;
  /** The number of due runs, up to {@link MAX_COUNTED_RUNS}. Ended runs are counted only if all due runs have ended. */
  readonly due: number;
  /** Whether all due runs have ended, and are due only for deletion. */
  readonly haveEnded: boolean;
}

/** A run in a list. `open` has only its first tasks. */
export type ListedRun = Omit<RunStatus, "unread"> & RunAccount & Pick<RunUpdate, "queued">;

/** A page of runs, in the order of their ids or the latest first. */
export interface RunPage {
  /** The runs, up to the filter's limit. */
  readonly runs: readonly ListedRun[];
  /**
   * The cursor at which the search continues. Even an empty page can have a cursor.
   * @default {there are no further runs}
   */
  readonly next?: string;
}

/** A step, sleep, wait or undo on a run's timeline. */
export interface TimedTask extends OpenTask {
  /** How the task has ended. `dropped` means that the run has stopped waiting for the task. */
  readonly outcome: "open" | "ok" | "failed" | "timeout" | "dropped";
  /** When the task began. For a step, this is when its first attempt began. */
  readonly began: number;
  /** Whether the task has no recorded attempt, and no node works on its run. @default {false} */
  readonly isWaitingToBegin?: true;
  /** When the last attempt of a step failed, if that has blocked the run. @default {the task is not blocked} */
  readonly blockedAt?: number | undefined;
  /** When the task ended. @default {the task is open} */
  readonly ended?: number | undefined;
  /** Number of attempts that have failed. */
  readonly failures: number;
  /** The times of the most recent failed attempts. */
  readonly failedAt: readonly number[];
  /** Why the last failed attempt failed. */
  readonly reason?: string | undefined;
  /** The signal that a wait has taken. */
  readonly signal?: string | undefined;
}

/** One run, without its input and the outputs of its steps. */
export interface RunDetails
  extends RunStatus, RunAccount, Pick<RunUpdate, "queued">, Pick<WorkflowSummary, "pausedAt"> {
  /** The current time on the node that responds. */
  readonly now: number;
  /** Whether somebody has canceled the run. It may still be undoing. */
  readonly canceled: boolean;
  /**
   * When a node will next check the run by itself, or delete it if it has ended.
   * @default {never, or a node is working on the run}
   */
  readonly due?: number | undefined;
  /** Whether a step waits for an operator, who may give it a new key with `noEffect`. @default {false} */
  readonly takesNoEffect?: true | undefined;
  /** Whether the run has failed after it had undone a step, so that it cannot be retried. @default {false} */
  readonly hasUndone?: true | undefined;
  /** Whether the run has failed, and cannot be retried because of a child in another service. @default {false} */
  readonly hasFailedRemoteChild?: true | undefined;
  /** The run that started this run with `flow.call`. It has `account` if the parent belongs to an account. */
  readonly parent?: ChildRun | undefined;
  /** The id of the run's trace. */
  readonly trace?: string | undefined;
  /** The run's latest tasks, in the order in which they began. */
  readonly tasks: readonly TimedTask[];
  /** The number of tasks that are left out of `tasks`. */
  readonly omitted: number;
}

/** Assembles a response from its messages. Only an exported journal needs more than one message. */
export async function joinResponseMessages<A extends OperatorAction>(
  messages: AsyncIterable<unknown>,
): Promise<OperatorResponses[A]> {
  const chunks = await Array.fromAsync(messages) as ExportedJournal[];
  const response = chunks.length === 1
    ? chunks[0]
    : { ...chunks[0], facts: chunks.flatMap(({ facts }) => facts) };
  return response as OperatorResponses[A];
}
