/** Finds out whether the code of the checked files can continue the open runs of their workflows. */
import type { ListedRun } from "../../../os/workflow/inspect/messages.ts";
import { MuonError, type Status } from "../../../runtime/base/model/errors.ts";
import {
  JOURNAL_LIMITS,
  type OpenRuns,
  ownerOf,
  readOpenRuns,
  type SampledRun,
} from "../../inspect/open_runs.ts";
import { WorkflowOperatorClient } from "../../inspect/workflows.ts";
import type { Io } from "../command.ts";
import { describeTimeoutOf } from "../internal/describe_file.ts";
import type { BreakingChangeFinding } from "./breaking_changes.ts";
import { replayInProcess } from "./replay_process.ts";
import type {
  CheckCommandLine,
  CheckedProgram,
  RunningVersion,
  ServiceDescription,
} from "./version_pairs.ts";

/**
 * The statuses with which nodes refuse this user, or this kind of request. `failed_precondition` means that the user's
 * key file cannot be used. Any other error fails the check, because an outage must not let a release pass.
 */
const REFUSALS: readonly Status[] = [
  "permission_denied",
  "unauthenticated",
  "failed_precondition",
  "unimplemented",
];
/** How many runs a warning names. */
const MAX_NAMED_RUNS = 3;

/** A run that the new code cannot continue, or the reason why the runs of a workflow could not be checked. */
export interface RunFinding extends BreakingChangeFinding {
  /** The run, with its workflow version. It has `account` if its id belongs to an account. */
  readonly run?: { readonly id: string; readonly account?: string; readonly version: number };
}

/** The result for one workflow. */
export interface WorkflowReport {
  readonly service: string;
  /** The new version of the service. */
  readonly version: string;
  /** The stored name of the workflow. */
  readonly workflow: string;
  /** How many runs were replayed, of how many. */
  readonly summary: string;
  /** Whether no run was replayed, so that the absence of findings proves nothing. */
  readonly isUnchecked: boolean;
  readonly findings: readonly RunFinding[];
  readonly warnings: readonly string[];
}

interface Problem {
  readonly what: string;
  readonly sample?: SampledRun;
}

interface Outcome {
  readonly replayedCount: number;
  readonly problems: readonly Problem[];
  readonly warnings: readonly string[];
}

/** Returns a report for each running workflow of the programs' services, unless it is known to have no open run. */
export async function checkOpenRuns(
  io: Io,
  commandLine: CheckCommandLine,
  { programs, runningVersions, acceptedNames }: {
    readonly programs: readonly CheckedProgram[];
    readonly runningVersions: readonly RunningVersion[];
    readonly acceptedNames: readonly string[];
  },
): Promise<readonly WorkflowReport[]> {
  const client = new WorkflowOperatorClient(commandLine, io.signal);
  const deployments = runningVersions.flatMap(({ record, description }) =>
    (description.workflows ?? []).map(({ name, version }) => ({ record, name, version }))
  );
  const reports: WorkflowReport[] = [];
  for (const group of Map.groupBy(deployments, ({ record, name }) => `${record.name} ${name}`).values()) {
    // Ask the nodes with the newest workflow first, because they can read the runs of all others.
    const newestFirst = group.toSorted((a, b) => a.version - b.version).toReversed();
    const { record, name: workflow, version: runningVersion } = newestFirst[0]!;
    const records = newestFirst.map(({ record }) => record);
    const runs = await readOpenRuns(client, { service: record.name, workflow, records }).catch(
      MuonError.from,
    );
    io.signal.throwIfAborted();
    if (!(runs instanceof MuonError) && runs.count === 0 && !runs.mayHaveMore) continue;
    for (const program of programs) {
      const service = program.services.find(({ name }) => name === record.name);
      if (service === undefined) continue;
      const outcome = runs instanceof MuonError
        ? outcomeOfError(runs)
        : await outcomeOfRuns(runs, { io, commandLine, program, service, workflow, runningVersion });
      const findings = outcome.problems.map((problem) =>
        findingOf(problem, { service, workflow, oldVersion: record.version })
      );
      const isAccepted = acceptedNames.includes(workflow);
      reports.push({
        service: service.name,
        version: service.version,
        workflow,
        summary: runs instanceof MuonError
          ? "replayed no run"
          : `replayed ${outcome.replayedCount} of ${runs.mayHaveMore ? "at least " : ""}${
            counted(runs.count, "open run")
          }`,
        isUnchecked: outcome.replayedCount === 0 || isAccepted && findings.length > 0,
        findings: isAccepted ? [] : findings,
        warnings: [
          ...isAccepted ? findings.map(({ what }) => `${what} (accepted)`) : [],
          ...outcome.warnings,
        ],
      });
    }
  }
  // Two entry files may have the same service.
  return [...new Map(reports.map((report) => [JSON.stringify(report), report])).values()];
}

function outcomeOfError({ status, detail }: MuonError): Outcome {
  const what = `Its runs cannot be read: ${detail}`;
  return REFUSALS.includes(status)
    ? { replayedCount: 0, problems: [], warnings: [what] }
    : { replayedCount: 0, problems: [{ what }], warnings: [] };
}

interface ReplayTarget {
  readonly io: Io;
  readonly commandLine: CheckCommandLine;
  readonly program: CheckedProgram;
  readonly service: ServiceDescription;
  readonly workflow: string;
  /** The highest version of the workflow that a running node has. */
  readonly runningVersion: number;
}

async function outcomeOfRuns(runs: OpenRuns, target: ReplayTarget): Promise<Outcome> {
  const newVersion = target.service.workflows?.find(({ name }) => name === target.workflow)?.version;
  // After a rollback, runs of a higher version wait for their code. This release does not cause that.
  const { waiting = [], due = [] } = Object.groupBy(
    runs.samples,
    ({ journal }) => journal.version > Math.max(target.runningVersion, newVersion ?? 0) ? "waiting" : "due",
  );
  const outcome = newVersion === undefined ? outcomeOfRemoval(due) : await replaySamples(due, target);
  const warnAbout = (what: string, listed: readonly ListedRun[]): string[] =>
    listed.length === 0 ? [] : [`${what}: ${namesOf(listed)}`];
  return {
    ...outcome,
    warnings: [
      ...outcome.warnings,
      ...warnAbout("Not replayed, because blocked already", runs.blocked),
      ...warnAbout("Not replayed, because the journal is damaged", runs.damaged),
      ...warnAbout(
        "Not replayed, because already waiting for a higher version",
        waiting.map(({ run }) => run),
      ),
      ...runs.unreadCount === 0 ? [] : [
        `The limit of ${JOURNAL_LIMITS.count} journals or ${
          JOURNAL_LIMITS.bytes / 2 ** 20
        } MiB is reached: ` +
        `${counted(runs.unreadCount, "run")} ${runs.unreadCount === 1 ? "was" : "were"} not read`,
      ],
      ...runs.mayHaveMore ? ["The limit of the search is reached, so further open runs may exist"] : [],
    ],
  };
}

function outcomeOfRemoval(samples: readonly SampledRun[]): Outcome {
  const problems = samples.map((sample) => ({
    sample,
    what: `No code continues the run "${sample.run.id}", because its workflow is gone or renamed`,
  }));
  return { replayedCount: 0, problems, warnings: [] };
}

/** Replays runs in a process of their own, so that a method which never returns affects no other workflow. */
async function replaySamples(
  samples: readonly SampledRun[],
  { io: { signal }, commandLine: { flags: { timeout }, system: { clock } }, program }: ReplayTarget,
): Promise<Outcome> {
  if (samples.length === 0) return { replayedCount: 0, problems: [], warnings: [] };
  const journals = samples.map(({ journal }) => journal);
  const { hasBegun, results, end } = await replayInProcess(program, journals, { signal, clock, timeout });
  const timeLimit = `${describeTimeoutOf(timeout) / 1_000} s`;
  if (!hasBegun) {
    if (end === "exit") {
      const warning = `${program.file} cannot replay runs, which needs muon 0.4.0 or later`;
      return { replayedCount: 0, problems: [], warnings: [warning] };
    }
    const failure = end === "crash"
      ? "failed before it read the runs"
      : `has not read the runs within ${timeLimit}`;
    return { replayedCount: 0, problems: [{ what: `${program.file} ${failure}` }], warnings: [] };
  }
  const problems = results.flatMap(({ problem }, index) =>
    problem === undefined ? [] : { what: problem, sample: samples[index]! }
  );
  const [sample, ...skipped] = samples.slice(results.length);
  if (sample === undefined) return { replayedCount: results.length, problems, warnings: [] };
  const what = end === "timeout"
    ? `The replay of the run "${sample.run.id}" has not returned within ${timeLimit}. Look for an endless loop in the method`
    : `The process has ended during the replay of the run "${sample.run.id}"`;
  return {
    replayedCount: results.length + 1,
    problems: [...problems, { what, sample }],
    warnings: skipped.length === 0
      ? []
      : [`Not replayed after that: ${namesOf(skipped.map(({ run }) => run))}`],
  };
}

function findingOf(
  { what, sample }: Problem,
  { service, workflow, oldVersion }: Pick<ReplayTarget, "service" | "workflow"> & {
    readonly oldVersion: string;
  },
): RunFinding {
  const account = sample && ownerOf(sample.run);
  const remarks = [
    ...account === undefined ? [] : [`account ${account}`],
    ...sample?.alikeCount ? [`${counted(sample.alikeCount, "more run")} with the same steps`] : [],
  ];
  return {
    service: service.name,
    endpoint: `workflow ${workflow}`,
    ...sample && {
      run: { id: sample.run.id, ...account !== undefined && { account }, version: sample.journal.version },
    },
    what: remarks.length === 0 ? what : `${what} (${remarks.join("; ")})`,
    versions: [oldVersion, service.version],
    callers: [],
  };
}

function namesOf(runs: readonly ListedRun[]): string {
  const names = runs.slice(0, MAX_NAMED_RUNS).map((run) =>
    `"${run.id}"${run.isOwned ? ` of the account ${run.account}` : ""}`
  );
  return names.join(", ") + (runs.length > names.length ? ` and ${runs.length - names.length} more` : "");
}

function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}
