/**
 * Findings about workflows.
 *
 * @module
 */

import { countText } from "../view/count.ts";
import { isOnEdge } from "../../../os/shared/registered_nodes.ts";
import type { FailureGroup, RunPage } from "../../../os/workflow/inspect/messages.ts";
import { taskLabelOf } from "../../../os/workflow/replay/tasks.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import {
  type DeployedWorkflow,
  isUnreachable,
  WorkflowOperatorClient,
  type WorkflowOverview,
} from "../../inspect/workflows.ts";
import type { Finding, MeshSnapshot } from "../findings.ts";
import { formatDuration } from "../view/duration.ts";
import {
  cappedRunCountText,
  dateText,
  orphanAdvice,
  retryCommandOf,
  showRunCommandOf,
} from "../view/workflows.ts";

/**
 * A run is reported if it is overdue by more than this, in ms. A node with free capacity normally takes a due run
 * within a second.
 */
const MAX_OVERDUE_TIME = 60_000;
/**
 * A group of failed runs counts as a surge if at least this many of its runs are recent, and these are more than half
 * of the group.
 */
const MIN_SURGE_RUNS = 10;
/**
 * The retries of a step become a warning after this many failed attempts. A single failure is normal: retries exist to
 * handle it.
 */
const MIN_FAILED_ATTEMPTS = 3;

/**
 * Returns findings about workflows that are paused, or whose runs are blocked, are retrying a step, have failed, or are waiting for a node
 * or for their code.
 */
export async function checkWorkflows(
  { commandLine, records, signal }: MeshSnapshot,
): Promise<readonly Finding[]> {
  const nonEdgeRecords = records.filter(({ nodes }) => !nodes.every(isOnEdge));
  const operatorClient = new WorkflowOperatorClient(commandLine, signal);
  const [overviews, orphanedWorkflows] = await Promise.all([
    operatorClient.overview(nonEdgeRecords),
    operatorClient.orphans(nonEdgeRecords),
  ]);
  const findingsByWorkflow = await Promise.all(overviews.map(async (overview) => {
    const { service: serviceName, workflow: workflowName, blocked: blockedCount = 0 } = overview;
    const findingSubject = { kind: "workflow", service: serviceName, name: workflowName } as const;
    const deployedWorkflow = {
      service: serviceName,
      workflow: workflowName,
      records: nonEdgeRecords.filter(({ name }) => name === serviceName),
    };
    const blockedReason = blockedCount > 0
      ? await blockedReasonOf(operatorClient, deployedWorkflow)
      : undefined;
    const retryFindings = overview.error === undefined && overview.pausedAt === undefined
      ? await retryFindingsOf(operatorClient, deployedWorkflow)
      : [];
    return [
      ...Array.from(
        stuckRunFindingsOf(overview, blockedReason),
        (partialFinding): Finding => ({
          ok: "warn",
          isUrgent: true,
          ...partialFinding,
          about: findingSubject,
        }),
      ),
      ...[...pauseFindingsOf(overview), ...retryFindings, ...failureFindingsOf(overview)].map((
        finding,
      ): Finding => ({
        ...finding,
        about: findingSubject,
      })),
    ];
  }));
  return [
    ...findingsByWorkflow.flat(),
    ...orphanedWorkflows.map((orphanedWorkflow): Finding => ({
      ok: orphanedWorkflow.haveEnded || "warn",
      ...orphanAdvice(orphanedWorkflow),
    })),
  ];
}

/** Returns a warning for a paused workflow, so that a pause is not forgotten. It does not change the exit code. */
function pauseFindingsOf({ service, workflow, pausedAt }: WorkflowOverview): Finding[] {
  return pausedAt === undefined ? [] : [{
    ok: "warn",
    what: `${service} ${workflow} is paused since ${dateText(pausedAt)}`,
    next: `muon workflows resume ${service} ${workflow}`,
  }];
}

/** Returns why the first blocked run is blocked, or `undefined` if no node reports a reason. */
function blockedReasonOf(
  operatorClient: WorkflowOperatorClient,
  deployedWorkflow: DeployedWorkflow,
): Promise<string | undefined> {
  return operatorClient.sendRequest(deployedWorkflow, { action: "list", state: "blocked", limit: 1 })
    .then(({ runs }) => runs[0]?.reason, (): undefined => undefined);
}

/**
 * Returns one finding if any runs are retrying a step. The finding shows the oldest run whose step keeps failing, as an
 * example.
 */
async function retryFindingsOf(
  operatorClient: WorkflowOperatorClient,
  deployedWorkflow: DeployedWorkflow,
): Promise<readonly Finding[]> {
  const { service: serviceName, workflow: workflowName } = deployedWorkflow;
  // Ignore errors here, because the overview already reports a store that is down.
  const { runs = [] } = await operatorClient.sendRequest(deployedWorkflow, { action: "retried" }).catch(
    (): Partial<
      RunPage
    > => ({}),
  );
  if (runs.length === 0) return [];
  const problemText = `${serviceName} ${workflowName} retries a step in ${
    runs.length === 1 ? "1 run" : `at least ${runs.length} runs`
  }`;
  for (const { id: runId, account: starterAccount, isOwned } of runs) {
    const account = isOwned ? starterAccount : undefined;
    const runDetails = await operatorClient.sendRequest(deployedWorkflow, {
      action: "show",
      id: runId,
      account,
    })
      .catch((error) => MuonError.from(error));
    if (runDetails instanceof MuonError) {
      if (isUnreachable(runDetails)) break;
      continue;
    }
    const retryingTask = runDetails.tasks.find(({ outcome, failures: failedAttemptCount }) =>
      outcome === "open" && failedAttemptCount >= MIN_FAILED_ATTEMPTS
    );
    if (retryingTask === undefined) continue;
    return [{
      ok: "warn",
      isUrgent: true,
      what: `${problemText}; ${taskLabelOf(retryingTask)} has failed ${retryingTask.failures} times`,
      cause: retryingTask.reason,
      next: showRunCommandOf(serviceName, { workflow: workflowName, id: runId, account }),
    }];
  }
  return [{ ok: true, what: problemText }];
}

/**
 * Yields findings about failed runs. Only faults and surges are warnings, because some failures are normal, such as
 * declined cards in a shop. Failed runs never change the exit code.
 */
function* failureFindingsOf(overview: WorkflowOverview): Iterable<Finding> {
  const {
    service: serviceName,
    workflow: workflowName,
    failed: failedCount = 0,
    failures: failureGroups = [],
    hasMoreFailed,
    uncounted: uncountedReason,
  } = overview;
  const workflowLabel = `${serviceName} ${workflowName}`;
  if (uncountedReason !== undefined) {
    yield {
      ok: "warn",
      what: `the failed runs of ${workflowLabel} are not counted: ${uncountedReason}`,
      next: `muon workflows ${workflowLabel} --state failed`,
    };
  }
  const alarmingGroups = failureGroups.filter(({ isFault, recent: recentCount, count }) =>
    isFault || (recentCount >= MIN_SURGE_RUNS && recentCount > count / 2)
  );
  for (const failureGroup of alarmingGroups) {
    yield {
      ok: "warn",
      what: `${workflowLabel} has ${countText(failureGroup.count, "failed run")}${causeText(failureGroup)}`,
      next: `after the fix: ${retryCommandOf(overview, failureGroup)}`,
    };
  }
  const otherFailedCount = alarmingGroups.reduce(
    (remainingCount, { count }) => remainingCount - count,
    failedCount,
  );
  if (otherFailedCount === 0) return;
  const largestOtherGroup = failureGroups.find((failureGroup) => !alarmingGroups.includes(failureGroup));
  const countedRunsText = countText(
    otherFailedCount,
    alarmingGroups.length === 0 ? "failed run" : "other failed run",
  );
  yield {
    ok: true,
    what: `${workflowLabel} has ${hasMoreFailed ? "at least " : ""}${countedRunsText}${
      largestOtherGroup === undefined
        ? ""
        : `${largestOtherGroup.count < otherFailedCount ? `, ${largestOtherGroup.count} of them` : ""}${
          causeText(largestOtherGroup)
        }`
    }`,
  };
}

function causeText({ step: stepName, error: errorMessage }: FailureGroup): string {
  return `${stepName === undefined ? "" : ` in the step "${stepName}"`}: ${errorMessage}`;
}

function* stuckRunFindingsOf(
  {
    service: serviceName,
    workflow: workflowName,
    version,
    blocked: blockedCount = 0,
    overdue: overdueMs = 0,
    newer: newerVersionRunCount = 0,
    error: readErrorMessage,
  }: WorkflowOverview,
  blockedReason: string | undefined,
): Iterable<Omit<Finding, "ok">> {
  const workflowLabel = `${serviceName} ${workflowName}`;
  if (readErrorMessage !== undefined) {
    yield {
      what: `the runs of ${workflowLabel} cannot be read: ${readErrorMessage}`,
      next: `muon workflows ${workflowLabel}`,
    };
  }
  if (blockedCount > 0) {
    yield {
      what: `${workflowLabel} has ${cappedRunCountText(blockedCount)} blocked ${
        blockedCount === 1 ? "run" : "runs"
      }`,
      cause: blockedReason,
      next: `muon workflows ${workflowLabel} --state blocked`,
    };
  }
  if (newerVersionRunCount > 0) {
    yield {
      what: `${workflowLabel} has ${cappedRunCountText(newerVersionRunCount)} ${
        newerVersionRunCount === 1 ? "run that waits" : "runs that wait"
      } for a version above ${version}`,
      next: "deploy the newer code again: a node leaves the runs of a higher version alone",
    };
  }
  if (overdueMs > MAX_OVERDUE_TIME) {
    yield {
      what: `${workflowLabel} has a run that has been due for ${formatDuration(overdueMs / 1_000)}`,
      next: "look at the log of its nodes, start more of them, or raise the workflow's concurrency",
    };
  }
}
