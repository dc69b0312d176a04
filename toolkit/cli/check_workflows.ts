/**
 * What `muon doctor` finds about workflows.
 *
 * @module
 */

import { isOnEdge } from "../../os/nodes/places.ts";
import type { Asking } from "../inspect/dead_letters.ts";
import { WorkflowNodes, type WorkflowOverview } from "../inspect/workflows.ts";
import type { CommandLine } from "../process/command_line.ts";
import type { Finding } from "./check_events.ts";
import { ago } from "./view/duration.ts";
import { countText } from "./view/workflows.ts";

/** For how long a run may be due before it is reported, in ms. A node with room takes it within a second. */
const BEHIND = 60_000;

/** Returns the workflows whose runs are blocked, or wait for a node. */
export async function checkWorkflows(
  line: CommandLine,
  { records, signal }: Asking,
): Promise<readonly Finding[]> {
  const ofProcesses = records.filter(({ nodes }) => !nodes.every(isOnEdge));
  const workflows = await new WorkflowNodes(line, signal).overview(ofProcesses);
  return workflows.flatMap((workflow) => [...problemsOf(workflow)]).map((problem) => ({
    ok: "warn",
    ...problem,
  }));
}

function* problemsOf(
  { service, workflow, version, blocked = 0, overdue = 0, newer = 0, error }: WorkflowOverview,
): Iterable<Omit<Finding, "ok">> {
  const name = `${service} ${workflow}`;
  if (error !== undefined) {
    yield { what: `the runs of ${name} cannot be read: ${error}`, next: `muon workflows ${name}` };
  }
  if (blocked > 0) {
    yield {
      what: `${name} has ${countText(blocked)} blocked ${blocked === 1 ? "run" : "runs"}`,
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
