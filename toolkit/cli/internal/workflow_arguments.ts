/**
 * Reads and checks the arguments and flags of `muon workflows`.
 *
 * @module
 */

import { LISTED_STATES, RUN_STATES, type RunState } from "../../../os/workflow/flow.ts";
import {
  BULK_ACTIONS,
  type BulkAction,
  FORCED_ACTIONS,
  PAGE_SIZE,
  type PauseAction,
  RUN_CHANGING_ACTIONS,
  type RunCriteria,
  type RunFilter,
} from "../../../os/workflow/inspect/messages.ts";
import { groupOfState } from "../../../os/workflow/store/run_record.ts";
import type { OwnFlagValues } from "../../../plugin.ts";
import { wrongUse } from "../command.ts";
import { OUT_FLAG } from "./output_file.ts";

const HELP_COMMAND = "muon help workflows";
const CRITERIA_FLAGS = ["state", "prefix", "step", "group", "older_than"] as const;
const PAGING_FLAGS = ["after", "first", "latest"] as const;
/** The state that a run must have for each bulk action, if the action requires one. */
const REQUIRED_STATES: Readonly<Partial<Record<BulkAction, RunState>>> = {
  retry: "failed",
  resume: "blocked",
};

type RunAction = BulkAction | PauseAction | "export";

/** The parsed positional arguments of `muon workflows`. */
export interface WorkflowArguments extends Readonly<Partial<Record<"service" | "workflow" | "id", string>>> {
  readonly action: RunAction | undefined;
}

/** The flags of `muon workflows`. */
export const WORKFLOW_FLAGS = {
  state: { type: "string", help: "Only runs in this state, such as queued, waiting, blocked or failed" },
  prefix: { type: "string", help: "Only runs whose ids begin with this text" },
  step: { type: "string", help: "Only runs that have failed or are blocked in this step" },
  group: { type: "string", help: "Only runs of this group of failures, as the overview names it" },
  account: { type: "string", help: "Only runs of this account; with ID, whose run is meant" },
  older_than: { type: "retention", help: "Only runs that ended at least this long ago, such as 30d" },
  latest: { type: "boolean", help: "List the latest runs first, by their start" },
  after: { type: "string", help: "Continue a list after this id" },
  first: { type: "number", help: `List so many runs (default: ${PAGE_SIZE.usual})` as string },
  yes: { type: "boolean", help: "Change all runs that fit the filter without a question" },
  no_effect: {
    type: "boolean",
    help: "With resume: the blocked step has not taken effect, so it gets a new key",
  },
  force: {
    type: "boolean",
    help: "With delete: also a run that has undone a step. With cancel: give up unreachable children",
  },
  values: { type: "boolean", help: "Also show the input, outputs, signals, errors and result of a run" },
  ...OUT_FLAG,
} as const;

/** The values of the flags of `muon workflows`. */
export type WorkflowFlags = OwnFlagValues<typeof WORKFLOW_FLAGS>;

/** Returns whether an action can change many runs at once. */
export function isBulkAction(action: RunAction | undefined): action is BulkAction {
  return BULK_ACTIONS.includes(action as BulkAction);
}

function isFlagGiven(flags: WorkflowFlags, name: keyof WorkflowFlags): boolean {
  return flags[name] !== undefined && flags[name] !== false;
}

/** @throws {CommandError} If an action has neither an id nor a filter. */
export function readWorkflowArguments(
  positionalArgs: readonly string[],
  flags: WorkflowFlags,
): WorkflowArguments {
  const action = [...RUN_CHANGING_ACTIONS, "pause", "export"].find((name) => name === positionalArgs[0]) as
    | RunAction
    | undefined;
  // Skip the optional word `show`. Users write it before a service that has the same name as an action.
  const [serviceName, workflowName, runId, unexpectedArgument] = positionalArgs.slice(
    action !== undefined || positionalArgs[0] === "show" ? 1 : 0,
  );
  const isWholeWorkflow = workflowName !== undefined && runId === undefined &&
    Object.keys(WORKFLOW_FLAGS).every((name) => !isFlagGiven(flags, name as keyof WorkflowFlags));
  if (action === "pause" && !isWholeWorkflow) {
    throw wrongUse(
      "pause is for a whole workflow: write SERVICE WORKFLOW, and no id or flag",
      HELP_COMMAND,
    );
  }
  if (isWholeWorkflow && (action === "pause" || action === "resume")) {
    return { action: action === "pause" ? action : "unpause", service: serviceName, workflow: workflowName };
  }
  // Do not count an empty value as a filter: it may come from an unset variable in a script, and must not select all
  // runs.
  const hasFilter = CRITERIA_FLAGS.some((name) => flags[name]) || flags.older_than === 0;
  const hasRunIdOrFilter = runId !== undefined ||
    (isBulkAction(action) && workflowName !== undefined && hasFilter);
  if (unexpectedArgument !== undefined || (action !== undefined && !hasRunIdOrFilter)) {
    throw wrongUse(
      "Write an action, and then SERVICE WORKFLOW ID. For retry, resume, cancel and delete, a filter such as --state can replace ID",
      HELP_COMMAND,
    );
  }
  return { action, service: serviceName, workflow: workflowName, id: runId };
}

/** @throws {CommandError} If a flag cannot be used with the given arguments. */
export function checkFlags(
  { action, workflow: workflowName, id: runId }: WorkflowArguments,
  flags: WorkflowFlags,
): void {
  const givenFilterFlag = [...CRITERIA_FLAGS, ...PAGING_FLAGS].find((name) => isFlagGiven(flags, name));
  if (givenFilterFlag !== undefined && (workflowName === undefined || runId !== undefined)) {
    throw wrongUse(
      `--${givenFilterFlag} is for a list of runs: name a service and a workflow, and no id`,
      HELP_COMMAND,
    );
  }
  if (flags.out !== undefined && action !== "export") throw wrongUse("Only export has --out", HELP_COMMAND);
  if (flags.no_effect && action !== "resume") throw wrongUse("Only resume has --no_effect", HELP_COMMAND);
  if (flags.force && !FORCED_ACTIONS.includes(action ?? "")) {
    throw wrongUse("Only cancel and delete have --force", HELP_COMMAND);
  }
  if (flags.values && (action !== undefined || runId === undefined)) {
    throw wrongUse("--values is for showing one run: write SERVICE WORKFLOW ID", HELP_COMMAND);
  }
  if (flags.account !== undefined && workflowName === undefined) {
    throw wrongUse("--account needs a service and a workflow", HELP_COMMAND);
  }
  const changesManyRuns = isBulkAction(action) && runId === undefined;
  const emptyFlag = (["step", "group", "account", ...changesManyRuns ? CRITERIA_FLAGS : []] as const)
    .find((name) => flags[name] === "");
  if (emptyFlag !== undefined) throw wrongUse(`--${emptyFlag} is empty`, "give it a value, or leave it out");
  if (!changesManyRuns) return;
  const givenPagingFlag = PAGING_FLAGS.find((name) => isFlagGiven(flags, name));
  if (givenPagingFlag !== undefined) {
    throw wrongUse(`--${givenPagingFlag} is only for lists: an action takes all runs that fit`, HELP_COMMAND);
  }
  const requiredState = REQUIRED_STATES[action];
  if (requiredState !== undefined && (flags.state ?? requiredState) !== requiredState) {
    throw wrongUse(`${action} is only for runs in the state ${requiredState}`, HELP_COMMAND);
  }
  if (
    action === "delete" &&
    (flags.state === "queued" ||
      RUN_STATES.some((state) => state === flags.state && groupOfState(state) === "live"))
  ) {
    throw wrongUse(
      "With a filter, delete is only for runs that have ended: done, failed or canceled",
      HELP_COMMAND,
    );
  }
  if (flags.older_than !== undefined && (action === "resume" || action === "cancel")) {
    throw wrongUse(`--older_than chooses runs that have ended, and ${action} is not for these`, HELP_COMMAND);
  }
}

/**
 * @throws {CommandError} If only an operator may perform the action. That applies even if remote users may otherwise
 *   make changes.
 */
export function checkRemoteUserAction(
  { action, id: runId }: WorkflowArguments,
  { values: showsValues, no_effect: stepHadNoEffect, force }: WorkflowFlags,
): void {
  const advice = "run muon itself, as the user who runs the service";
  if (action === "export" || showsValues) {
    throw wrongUse("A journal has all values of its run, so it cannot be exported here", advice);
  }
  if (stepHadNoEffect) throw wrongUse("A step cannot get a new key here", advice);
  if (force) throw wrongUse("An action cannot be forced here", advice);
  if (action === "pause" || action === "unpause") {
    throw wrongUse("A workflow cannot be paused or resumed here", advice);
  }
  if (action === "retry" || (action !== undefined && runId === undefined)) {
    throw wrongUse("Runs cannot be retried here, or changed by a filter", advice);
  }
}

/** Returns the criteria by which the flags select runs. */
export function criteriaOf(
  { state, prefix, step, group, account, older_than: minAgeMs }: WorkflowFlags,
): RunCriteria {
  const listedState = LISTED_STATES.find((name) => name === state);
  if (state !== listedState) {
    throw wrongUse(`--state must be one of ${LISTED_STATES.join(", ")}`, HELP_COMMAND);
  }
  return {
    state: listedState,
    prefix: prefix || undefined,
    step,
    group,
    account,
    olderThan: minAgeMs && Math.ceil(minAgeMs),
  };
}

/** Returns the filter and the paging options for a list of runs. */
export function filterOf(flags: WorkflowFlags): RunFilter & { readonly limit: number } {
  const { after: pageCursor, first: maxRunCount = PAGE_SIZE.usual } = flags;
  const criteria = criteriaOf(flags);
  if (!Number.isInteger(maxRunCount) || maxRunCount < 1) {
    throw wrongUse("--first must be a whole number from 1", HELP_COMMAND);
  }
  return {
    ...criteria,
    after: pageCursor || undefined,
    latest: flags.latest || undefined,
    limit: maxRunCount,
  };
}
