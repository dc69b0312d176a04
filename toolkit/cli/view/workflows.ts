/**
 * Workflows and their runs as text.
 *
 * @module
 */

import type { ChildRun, OpenTask, RunState } from "../../../os/workflow/flow.ts";
import {
  type FailureGroup,
  MAX_COUNTED_RUNS,
  type OrphanedWorkflow,
  type RunDetails,
  type RunPage,
  type TimedTask,
} from "../../../os/workflow/inspect/messages.ts";
import type { RunValue } from "../../../os/workflow/inspect/values.ts";
import type { PauseResult } from "../../../os/workflow/inspect/pause_call.ts";
import type { DeployedWorkflow, WorkflowOverview } from "../../inspect/workflows.ts";
import type { Io } from "../command.ts";
import { formatDuration } from "./duration.ts";
import { jsonText } from "./json.ts";
import { sanitize, styleOf } from "./style.ts";
import { type Cell, formatTable } from "./table.ts";
import { quoteForShell } from "../../shell.ts";

/** The width of the time line, in columns. */
const TIME_LINE_WIDTH = 20;

/** Formats a count of runs, with a `+` if counting stopped at its limit. */
export function cappedRunCountText(count: number): string {
  return count < MAX_COUNTED_RUNS ? String(count) : `${MAX_COUNTED_RUNS}+`;
}

/** Returns the table of workflows, and the groups of their failed runs. */
export function overviewText(workflows: readonly WorkflowOverview[], io: Io): string {
  if (workflows.length === 0) return "No workflow is found.\n";
  const numberColumns = ["VERSION", "BLOCKED", "OLDEST DUE", "FAILED"].map((title) => ({
    title,
    right: true,
  }));
  const tableRows = workflows.map((overview): Cell[] => {
    const {
      service: serviceName,
      workflow: workflowName,
      version,
      blocked: blockedCount = 0,
      overdue: overdueMs,
      newer: newerVersionRunCount,
      error: errorMessage,
    } = overview;
    const { failed: failedCount, hasMoreFailed, uncounted: uncountedReason = "" } = overview;
    return errorMessage !== undefined
      ? [serviceName, workflowName, "?", "?", "?", "?", { text: errorMessage, colour: "red" }]
      : [
        serviceName,
        workflowName,
        String(version),
        blockedCount === 0 ? "0" : { text: cappedRunCountText(blockedCount), colour: "red" },
        overview.pausedAt !== undefined
          ? { text: "paused", colour: "yellow" }
          : overdueMs
          ? durationText(overdueMs)
          : "–",
        `${failedCount ?? "?"}${hasMoreFailed ? "+" : ""}`,
        newerVersionRunCount
          ? { text: `${cappedRunCountText(newerVersionRunCount)} of a higher version`, colour: "yellow" }
          : uncountedReason,
      ];
  });
  return formatTable(["SERVICE", "WORKFLOW", ...numberColumns, ""], tableRows, { io }) +
    workflows.map((overview) => failuresText(overview, io)).join("");
}

/** Says that a workflow has been paused or resumed. */
export function pauseText(
  { service, workflow }: DeployedWorkflow,
  { isPaused, since, store }: PauseResult,
): string {
  const label = sanitize(`${service} ${workflow}`);
  const storeText = store === undefined
    ? ""
    : `No node responds, so this is written to the store ${sanitize(store)}\n`;
  if (!isPaused) return `${label} is not paused: its runs go on\n${storeText}`;
  return `${label} is paused since ${
    dateText(since)
  }. Running steps finish, and runs can still be started.\n` +
    `${storeText}To go on:  muon workflows resume ${label}\n`;
}

/** Returns the problem and the advice for a workflow that has stored runs, but whose code no node has. */
export function orphanAdvice(
  { service: serviceName, workflow: workflowName, due: dueRunCount, overdue: overdueMs, haveEnded }:
    OrphanedWorkflow,
): Readonly<Record<"what" | "next", string>> {
  const runCountText = `${cappedRunCountText(dueRunCount)} ${haveEnded ? "ended" : "due"} ${
    dueRunCount === 1 ? "run" : "runs"
  }`;
  const waitText = `${haveEnded ? "deletion has" : "oldest has"} waited for ${durationText(overdueMs)}`;
  return {
    what: `no node has the code for ${runCountText} of ${serviceName} ${workflowName}; the ${waitText}`,
    next:
      `start a node of ${serviceName} with this workflow; if its method was renamed, write @Workflow({ name: "${workflowName}" })`,
  };
}

/** Returns the warning lines for the workflows whose code no node has. */
export function orphansText(orphanedWorkflows: readonly OrphanedWorkflow[], io: Io): string {
  const { dim, yellow } = styleOf(io);
  return orphanedWorkflows.map(orphanAdvice).map(({ what: problemText, next: advice }) =>
    `\n${yellow("!")} ${sanitize(problemText)}\n    ${dim(`→ ${sanitize(advice)}`)}\n`
  ).join("");
}

function failuresText(overview: WorkflowOverview, io: Io): string {
  const {
    service: serviceName,
    workflow: workflowName,
    failed: failedCount = 0,
    failures: failureGroups = [],
  } = overview;
  if (failureGroups.length === 0) return "";
  const { bold, dim } = styleOf(io);
  const countWidth = String(failureGroups[0]!.count).length;
  const indent = " ".repeat(countWidth + 4);
  const lines = failureGroups.map((failureGroup) => {
    const { count, step: stepName, error: errorMessage, latest: lastFailedAt } = failureGroup;
    const locationText = stepName === undefined ? "in the method" : `in the step "${stepName}"`;
    return `  ${String(count).padStart(countWidth)}  ${sanitize(locationText)}, last at ${
      dateText(lastFailedAt)
    }\n` +
      `${indent}${sanitize(errorMessage)}\n${indent}${
        dim(`→ ${sanitize(retryCommandOf(overview, failureGroup))}`)
      }\n`;
  });
  const ungroupedCount = failureGroups.reduce((sum, { count }) => sum - count, failedCount);
  return `\n${bold(sanitize(`Failed runs of ${serviceName} ${workflowName}`))}\n${lines.join("")}${
    ungroupedCount === 0 ? "" : `  and ${ungroupedCount} in further groups\n`
  }`;
}

/**
 * Returns the command that retries a group of failed runs, or that lists them if they cannot be retried. For a group of
 * mixed errors, the command selects by step, and so also covers the step's other groups.
 */
export function retryCommandOf(
  { service: serviceName, workflow: workflowName }: WorkflowOverview,
  { group: groupId, step: stepName, parent: parentWorkflowName, ...group }: FailureGroup,
): string {
  const stepFilter = stepName === undefined ? "--state failed" : `--step=${quoteForShell(stepName)}`;
  const selectionArguments = `${serviceName} ${workflowName} ${
    groupId === undefined ? stepFilter : `--group ${groupId}`
  }`;
  if (group.hasUndone) {
    return `muon workflows ${selectionArguments}   # they have undone steps, so only new runs help`;
  }
  if (group.hasFailedRemoteChild) {
    return `muon workflows ${selectionArguments}   # their children in other services have ended, so only new runs help`;
  }
  if (group.hasRemoteParent) {
    return `muon workflows ${selectionArguments}   # their parents in other services get the error`;
  }
  if (parentWorkflowName === undefined) return `muon workflows retry ${selectionArguments}`;
  return `muon workflows ${serviceName} ${parentWorkflowName} --state failed   # retry their parents`;
}

/** Returns the command that shows a run. */
export function showRunCommandOf(
  serviceName: string,
  { service = serviceName, workflow: workflowName, id: runId, account }: ChildRun,
): string {
  const idArguments = runId.startsWith("-") ? `-- ${quoteForShell(runId)}` : quoteForShell(runId);
  const accountFlag = account === undefined ? "" : `--account=${quoteForShell(account)} `;
  return `muon workflows show ${quoteForShell(service)} ${
    quoteForShell(workflowName)
  } ${accountFlag}${idArguments}`;
}

/** Formats the recorded values of a run, such as its input and outputs. */
export function valuesText(values: readonly RunValue[], io: Io): string {
  const { bold } = styleOf(io);
  return values.map(({ kind, type, name, signal: signalName, value }) => {
    const title = [kind, signalName, name !== undefined && `of ${type} ${name}`].filter(Boolean).join(" ");
    const valueJson = value === undefined ? "(none)" : jsonText(value, Math.min(io.width, 100) - 2);
    return `${bold(sanitize(title))}\n${valueJson.replaceAll(/^/gm, "  ")}\n`;
  }).join("");
}

/** Formats a page of runs as a table. */
export function runPageText({ runs, next: nextPageCursor }: RunPage, io: Io): string {
  const nextPageHint = nextPageCursor === undefined
    ? ""
    : `To go on, add:  --after=${quoteForShell(sanitize(nextPageCursor))}\n`;
  if (runs.length === 0) {
    return `No run is found${nextPageCursor === undefined ? "" : " so far"}.\n${nextPageHint}`;
  }
  const hasAccounts = runs.some(({ account }) => account !== undefined);
  const columns = [
    "ID",
    "STATE",
    "STARTED",
    ...hasAccounts ? ["ACCOUNT"] : [],
    {
      title: "DETAILS",
      flexible: true,
    },
  ];
  const tableRows = runs.map((
    { id: runId, state, queued, started: startedAt, account = "–", reason, progress, open: openTasks },
  ) => [
    runId,
    queued ? "queued" : stateCell(state),
    dateText(startedAt),
    ...hasAccounts ? [account] : [],
    reason ?? [
      ...openTasks.map((task) => `${task.type} ${task.name} ${awaitedText(task)}`.trim()),
      ...progress === undefined ? [] : [JSON.stringify(progress)],
    ].join("; "),
  ]);
  return formatTable(columns, tableRows, { io }) + nextPageHint;
}

/** Formats the details of one run, with its time line. */
export function runDetailsText(run: RunDetails, serviceName: string, io: Io): string {
  const { bold, dim } = styleOf(io);
  const {
    id: runId,
    state,
    version,
    started: startedAt,
    ended: endedAt,
    reason,
    unread: unreadSignals,
    trace: traceId,
    tasks,
    omitted: omittedTaskCount,
    canceled: isCanceled,
    due: dueAt,
  } = run;
  const detailLines = Object.entries({
    reason,
    progress: JSON.stringify(run.progress),
    paused: run.pausedAt && `the workflow is paused since ${dateText(run.pausedAt)}`,
    account: run.account,
    parent: run.parent && showRunCommandOf(serviceName, run.parent),
    started: `${dateText(startedAt)}, with version ${version}`,
    restarts: run.restarts && `${run.restarts}; the time line begins at the last one`,
    ended: endedAt && `${dateText(endedAt)}, after ${durationText(endedAt - startedAt)}`,
    kept: endedAt && dueAt && `until ${dateText(dueAt)}`,
    "next try": state === "blocked" && (dueAt === undefined ? "when it is resumed" : dueText(dueAt, run)),
    begins: state === "waiting" && tasks.length === 0 && dueAt && dueText(dueAt, run),
    unread: unreadSignals.join(", "),
    trace: traceId && `muon trace ${traceId}`,
  }).flatMap(([name, detailText]) => detailText ? `${dim(name.padEnd(10))}${sanitize(detailText)}\n` : []);
  const heading = `${bold(sanitize(runId))}  ${run.queued ? "queued" : sanitize(state)}${
    isCanceled && endedAt === undefined ? ", canceled" : ""
  }\n${detailLines.join("")}`;
  if (tasks.length === 0) return heading;
  const columns = [
    "TASK",
    { title: "AT", right: true },
    { title: "TOOK", right: true },
    { title: "TIME LINE" },
    "RESULT",
  ];
  const tableRows = tasks.map((task): Cell[] => [
    `${task.type} ${task.name}`,
    `+${durationText(task.began - startedAt)}`,
    ...task.isWaitingToBegin
      ? ["–", ""]
      : [durationText((task.ended ?? task.blockedAt ?? run.now) - task.began), timelineBarOf(task, run)],
    task.outcome === "failed" ? { text: taskResultText(task), colour: "red" } : taskResultText(task),
  ]);
  const omittedTasksNote = omittedTaskCount === 0
    ? ""
    : `The latest ${tasks.length} of ${tasks.length + omittedTaskCount}; muon workflows export has all.\n`;
  const childRunLines = tasks.flatMap(({ type, name, child: childRun }) =>
    type === "call" && childRun !== undefined
      ? `${dim(sanitize(`child of ${name}`))}  ${sanitize(showRunCommandOf(serviceName, childRun))}\n`
      : []
  );
  return `${heading}\n${formatTable(columns, tableRows, { io })}${omittedTasksNote}${
    childRunLines.length === 0 ? "" : `\n${childRunLines.join("")}`
  }`;
}

/** Says when a run continues. A time that has passed is not shown, because the run has not continued then. */
function dueText(dueAt: number, { now, pausedAt }: RunDetails): string {
  if (dueAt > now) return dateText(dueAt);
  return pausedAt === undefined ? "when a node is free" : "after the pause";
}

/** Draws a task's bar in the time line. Elapsed time is solid, and the time that the task may still wait is shaded. */
function timelineBarOf(
  { began: taskStartedAt, blockedAt, ended: taskEndedAt = blockedAt, until: waitEndsAt }: TimedTask,
  { tasks, now }: RunDetails,
): string {
  const timelineStartAt = tasks[0]!.began;
  const timelineEndAt = Math.max(
    timelineStartAt + 1,
    ...tasks.map((task) => task.ended ?? Math.max(now, task.until ?? 0)),
  );
  const columnOf = (time: number): number =>
    Math.round((time - timelineStartAt) / (timelineEndAt - timelineStartAt) * TIME_LINE_WIDTH);
  return `${" ".repeat(Math.min(TIME_LINE_WIDTH - 1, columnOf(taskStartedAt)))}█`.padEnd(
    columnOf(taskEndedAt ?? now),
    "█",
  )
    .padEnd(columnOf(waitEndsAt ?? timelineStartAt), "░");
}

function taskResultText(task: TimedTask): string {
  const { outcome, signal: signalName, failures: failedAttemptCount, reason } = task;
  if (task.isWaitingToBegin) return "waits to begin";
  const awaitedDescription = awaitedText(task);
  const openStatusText = awaitedDescription === "" ? "open" : `waits ${awaitedDescription}`;
  const outcomeText = task.blockedAt !== undefined
    ? "blocked"
    : outcome === "open"
    ? openStatusText
    : signalName === undefined
    ? outcome
    : `got ${signalName}`;
  return failedAttemptCount === 0
    ? outcomeText
    : `${outcomeText}; error in attempt ${failedAttemptCount}: ${reason}`;
}

function awaitedText({ signals: signalNames, child: childRun, until: waitEndsAt }: OpenTask): string {
  const awaitedDescription = childRun === undefined
    ? signalNames?.join(" or ")
    : `its child in ${[childRun.service, childRun.workflow].filter(Boolean).join(" ")}`;
  return [awaitedDescription && `for ${awaitedDescription}`, waitEndsAt && `until ${dateText(waitEndsAt)}`]
    .filter(
      Boolean,
    ).join(
      " ",
    );
}

function stateCell(state: RunState): Cell {
  return state === "blocked" || state === "failed" ? { text: state, colour: "red" } : state;
}

/** Formats a time as an ISO date. It also handles a time beyond the range of `Date`, at which a long sleep may end. */
export function dateText(time: number): string {
  return new Date(time).toJSON()?.replace(/\.\d+Z$/, "Z") ?? "a time that never comes";
}

function durationText(ms: number): string {
  return ms < 1_000 ? `${Math.max(0, ms)}ms` : formatDuration(ms / 1_000);
}
