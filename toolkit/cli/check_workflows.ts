/**
 * Findings about workflows.
 *
 * @module
 */

import { isOnEdge } from "../../os/nodes/places.ts";
import type { FailureGroup, RunPage } from "../../os/workflow/inspect/messages.ts";
import { labelOf } from "../../os/workflow/replay/tasks.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import {
  isUnreachable,
  type KnownWorkflow,
  WorkflowNodes,
  type WorkflowOverview,
} from "../inspect/workflows.ts";
import type { Finding, Survey } from "./findings.ts";
import { ago } from "./view/duration.ts";
import { countText, orphanAdvice, retryCommand, showCommand } from "./view/workflows.ts";

/** For how long a run may be due before it is reported, in ms. A node with room takes it within a second. */
const BEHIND = 60_000;
/** From so many recent runs, a group of failures is reported if they are most of its runs. */
const SURGE = 10;
/** From so many failed attempts of a step, its retries are a warning. A single failure is what retries are for. */
const LASTING_FAILURES = 3;

/** Returns the workflows whose runs are blocked, retry a step, have failed, or wait for a node or for their code. */
export async function checkWorkflows(
  { line, records, signal }: Survey,
): Promise<readonly Finding[]> {
  const ofProcesses = records.filter(({ nodes }) => !nodes.every(isOnEdge));
  const nodes = new WorkflowNodes(line, signal);
  const [workflows, orphans] = await Promise.all([nodes.overview(ofProcesses), nodes.orphans(ofProcesses)]);
  const ofWorkflows = await Promise.all(workflows.map(async (overview) => {
    const { service, workflow, blocked = 0 } = overview;
    const about = { kind: "workflow", service, name: workflow } as const;
    const known = { service, workflow, records: ofProcesses.filter(({ name }) => name === service) };
    const cause = blocked > 0 ? await whyBlocked(nodes, known) : undefined;
    const retries = overview.error === undefined ? await retriesOf(nodes, known) : [];
    return [
      ...Array.from(
        problemsOf(overview, cause),
        (problem): Finding => ({ ok: "warn", isUrgent: true, ...problem, about }),
      ),
      ...[...retries, ...failuresOf(overview)].map((finding): Finding => ({ ...finding, about })),
    ];
  }));
  return [
    ...ofWorkflows.flat(),
    ...orphans.map((orphan): Finding => ({ ok: orphan.haveEnded || "warn", ...orphanAdvice(orphan) })),
  ];
}

/** Returns the reason of the first blocked run, if a node tells it. */
function whyBlocked(nodes: WorkflowNodes, known: KnownWorkflow): Promise<string | undefined> {
  return nodes.ask(known, { action: "list", state: "blocked", limit: 1 })
    .then(({ runs }) => runs[0]?.reason, (): undefined => undefined);
}

/** Returns a finding if runs repeat a step. The oldest run whose step keeps failing stands for all. */
async function retriesOf(nodes: WorkflowNodes, known: KnownWorkflow): Promise<readonly Finding[]> {
  const { service, workflow } = known;
  // Older nodes do not know the action, and the overview has the error of a store that is down.
  const { runs = [] } = await nodes.ask(known, { action: "retried" }).catch((): Partial<RunPage> => ({}));
  if (runs.length === 0) return [];
  const what = `${service} ${workflow} retries a step in ${
    runs.length === 1 ? "1 run" : `at least ${runs.length} runs`
  }`;
  for (const { id, account: starter, isOwned } of runs) {
    const account = isOwned ? starter : undefined;
    const details = await nodes.ask(known, { action: "show", id, account }).catch((error) =>
      MuonError.from(error)
    );
    if (details instanceof MuonError) {
      if (isUnreachable(details)) break;
      continue;
    }
    const task = details.tasks.find(({ outcome, failures }) =>
      outcome === "open" && failures >= LASTING_FAILURES
    );
    if (task === undefined) continue;
    return [{
      ok: "warn",
      isUrgent: true,
      what: `${what}; ${labelOf(task)} has failed ${task.failures} times`,
      cause: task.reason,
      next: showCommand(service, { workflow, id, account }),
    }];
  }
  return [{ ok: true, what }];
}

/** A shop has declined cards every day, so only faults and surges are warnings. Failed runs never change the exit code. */
function* failuresOf(overview: WorkflowOverview): Iterable<Finding> {
  const { service, workflow, failed = 0, failures = [], hasMoreFailed, uncounted } = overview;
  const name = `${service} ${workflow}`;
  if (uncounted !== undefined) {
    yield {
      ok: "warn",
      what: `the failed runs of ${name} are not counted: ${uncounted}`,
      next: `muon workflows ${name} --state failed`,
    };
  }
  const alarming = failures.filter(({ isFault, recent, count }) =>
    isFault || (recent >= SURGE && recent > count / 2)
  );
  for (const group of alarming) {
    yield {
      ok: "warn",
      what: `${name} has ${runsText(group.count, "failed")}${causeText(group)}`,
      next: `after the fix: ${retryCommand(overview, group)}`,
    };
  }
  const others = alarming.reduce((rest, { count }) => rest - count, failed);
  if (others === 0) return;
  const largest = failures.find((group) => !alarming.includes(group));
  const counted = runsText(others, alarming.length === 0 ? "failed" : "other failed");
  yield {
    ok: true,
    what: `${name} has ${hasMoreFailed ? "at least " : ""}${counted}${
      largest === undefined
        ? ""
        : `${largest.count < others ? `, ${largest.count} of them` : ""}${causeText(largest)}`
    }`,
  };
}

function runsText(count: number, adjective: string): string {
  return `${count} ${adjective} ${count === 1 ? "run" : "runs"}`;
}

function causeText({ step, error }: FailureGroup): string {
  return `${step === undefined ? "" : ` in the step "${step}"`}: ${error}`;
}

function* problemsOf(
  { service, workflow, version, blocked = 0, overdue = 0, newer = 0, error }: WorkflowOverview,
  blockedBy: string | undefined,
): Iterable<Omit<Finding, "ok">> {
  const name = `${service} ${workflow}`;
  if (error !== undefined) {
    yield { what: `the runs of ${name} cannot be read: ${error}`, next: `muon workflows ${name}` };
  }
  if (blocked > 0) {
    yield {
      what: `${name} has ${countText(blocked)} blocked ${blocked === 1 ? "run" : "runs"}`,
      cause: blockedBy,
      next: `muon workflows ${name} --state blocked`,
    };
  }
  if (newer > 0) {
    yield {
      what: `${name} has ${countText(newer)} ${
        newer === 1 ? "run that waits" : "runs that wait"
      } for a version above ${version}`,
      next: "deploy the newer code again: a node leaves the runs of a higher version alone",
    };
  }
  if (overdue > BEHIND) {
    yield {
      what: `${name} has a run that has been due for ${ago(overdue / 1_000)}`,
      next: "look at the log of its nodes, start more of them, or raise the workflow's concurrency",
    };
  }
}
