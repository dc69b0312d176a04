/** `muon workflows` */
import {
  type BulkAction,
  type ListedRun,
  PAGE_SIZE,
  RUN_CHANGING_ACTIONS,
  type RunPage,
} from "../../../os/workflow/inspect/messages.ts";
import { recordedValuesOf } from "../../../os/workflow/inspect/values.ts";
import { BulkChange } from "../../inspect/bulk_change.ts";
import { type DeployedWorkflow, WorkflowOperatorClient } from "../../inspect/workflows.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { ACTION_PAST_TENSE, changeManyRuns } from "../internal/change_runs.ts";
import { CommandError, defineCommand, type Io } from "../command.ts";
import { writeOutput } from "../internal/output_file.ts";
import { allServiceRecords, findService } from "../services.ts";
import { jsonLine } from "../view/json.ts";
import { sanitize } from "../view/style.ts";
import {
  orphansText,
  overviewText,
  pauseText,
  runDetailsText,
  runPageText,
  valuesText,
} from "../view/workflows.ts";
import {
  checkFlags,
  checkRemoteUserAction,
  criteriaOf,
  filterOf,
  isBulkAction,
  readWorkflowArguments,
  WORKFLOW_FLAGS,
  type WorkflowFlags,
} from "../internal/workflow_arguments.ts";

/** The most requests that the command sends to fill one page of runs. */
const MAX_REQUESTS_PER_PAGE = 50;
/** A workflow, and the client with which its nodes are queried. */
interface WorkflowTarget {
  readonly operatorClient: WorkflowOperatorClient;
  readonly deployedWorkflow: DeployedWorkflow;
}

export default defineCommand({
  summary: "Lists and pauses workflows; lists, shows, cancels or resumes runs",
  usage: "[ACTION] [RUN]",
  words: ["service"],
  examples: [
    "workflows",
    "workflows orders fulfil --state blocked",
    "workflows orders fulfil order-42 --values",
    "workflows resume orders fulfil order-42",
    "workflows pause orders fulfil",
    "workflows retry orders fulfil --step ship",
    "workflows delete orders fulfil --state done --older_than 30d",
    "workflows export orders fulfil order-42 --out order-42.json",
  ],
  flags: WORKFLOW_FLAGS,
  details:
    "RUN is SERVICE WORKFLOW ID. Without ID it lists runs, and without WORKFLOW it lists workflows.\n" +
    "ACTION is show (the default), retry, resume, cancel, delete, export or pause. cancel undoes the steps of a run.\n" +
    "retry continues a failed run that has undone nothing. resume tries a blocked run, or a waiting step, now.\n" +
    "delete removes a run that has ended or is blocked, and undoes nothing.\n" +
    "With a filter in the place of ID, these four count the runs that fit, ask, and change them all.\n" +
    "delete then takes only runs that have ended.\n" +
    "pause SERVICE WORKFLOW lets no further step begin on any node, until resume SERVICE WORKFLOW.\n" +
    "export prints the journal for replay() of @muon/muon/testing. Runs are listed in the order of their ids, or with --latest.",
  needs: "mesh",
  changes: (_, [action = ""]) => action === "pause" || RUN_CHANGING_ACTIONS.includes(action),
  async run(io, commandLine) {
    const { flags } = commandLine;
    const workflowArguments = readWorkflowArguments(commandLine.words, flags);
    const { action, service: serviceName, workflow: workflowName, id: runId } = workflowArguments;
    checkFlags(workflowArguments, flags);
    if (io.guest !== undefined) checkRemoteUserAction(workflowArguments, flags);
    const registry = await commandLine.registry();
    const changesPause = action === "pause" || action === "unpause";
    const records = serviceName === undefined
      ? await allServiceRecords(registry, io.signal)
      : changesPause
      ? await registry.getService(serviceName, { signal: io.signal })
      : await findService(registry, serviceName, io.signal);
    const operatorClient = new WorkflowOperatorClient(commandLine, io.signal);
    if (workflowName === undefined) {
      const workflowOverviews = await operatorClient.overview(records);
      const orphanedWorkflows = (await operatorClient.orphans(records)).filter((orphanedWorkflow) =>
        serviceName === undefined || orphanedWorkflow.service === records[0]!.name
      );
      io.out(
        io.json
          ? `${
            jsonLine([
              ...workflowOverviews,
              ...orphanedWorkflows.map((orphanedWorkflow) => ({ ...orphanedWorkflow, isOrphaned: true })),
            ])
          }\n`
          : overviewText(workflowOverviews, io) + orphansText(orphanedWorkflows, io),
      );
      return workflowOverviews.some(({ error }) => error !== undefined) ? 1 : 0;
    }
    // Only a pause and its end work without a node.
    const deployedWorkflow = records.length === 0
      ? { service: serviceName!, workflow: workflowName, records }
      : await operatorClient.findWorkflow(records, workflowName);
    try {
      if (changesPause) {
        const pauseState = await operatorClient.changePause(deployedWorkflow, action);
        io.out(io.json ? `${jsonLine(pauseState)}\n` : pauseText(deployedWorkflow, pauseState));
      } else if (runId !== undefined) {
        await actOnRun(io, { operatorClient, deployedWorkflow }, {
          ...flags,
          action,
          id: runId,
        });
      } else if (isBulkAction(action)) {
        const bulkChange = new BulkChange(commandLine, {
          deployedWorkflow,
          action,
          criteria: criteriaOf(flags),
          noEffect: flags.no_effect || undefined,
          force: flags.force || undefined,
          signal: io.signal,
        });
        return await changeManyRuns(io, bulkChange, {
          isConfirmed: flags.yes,
          clock: commandLine.system.clock,
        });
      } else {
        const page = await fetchFullRunPage(
          { operatorClient, deployedWorkflow },
          filterOf(flags),
        );
        io.out(io.json ? `${jsonLine(page)}\n` : runPageText(page, io));
      }
      return 0;
    } catch (cause) {
      if (
        !(cause instanceof MuonError) ||
        !["not_found", "failed_precondition", "invalid_argument", "unimplemented"].includes(cause.status)
      ) throw cause;
      throw new CommandError(cause.detail, {
        next: cause.status === "unimplemented"
          ? `muon get ${serviceName}`
          : `muon workflows ${serviceName} ${workflowName}`,
        status: cause.status,
        cause,
      });
    }
  },
});

/**
 * Requests runs until a page is full. Several requests may be needed, because a node searches only a part of the runs
 * for each request.
 */
async function fetchFullRunPage(
  { operatorClient, deployedWorkflow }: WorkflowTarget,
  filter: ReturnType<typeof filterOf>,
): Promise<RunPage> {
  const runs: ListedRun[] = [];
  let { after: pageCursor } = filter;
  for (
    let requestCount = 0;
    requestCount < MAX_REQUESTS_PER_PAGE && runs.length < filter.limit;
    requestCount++
  ) {
    const limit = Math.min(filter.limit - runs.length, PAGE_SIZE.most);
    const page = await operatorClient.sendRequest(deployedWorkflow, {
      ...filter,
      action: "list",
      after: pageCursor,
      limit,
    });
    runs.push(...page.runs);
    if (page.next === undefined) return { runs };
    pageCursor = page.next;
  }
  return { runs, next: pageCursor };
}

async function actOnRun(
  io: Io,
  { operatorClient, deployedWorkflow }: WorkflowTarget,
  { action, id: runId, account, values: showsValues, no_effect: stepHadNoEffect, force, out: outputPath }:
    & WorkflowFlags
    & {
      readonly action: BulkAction | "export" | undefined;
      readonly id: string;
    },
): Promise<void> {
  if (action === undefined) {
    const run = await operatorClient.sendRequest(deployedWorkflow, { action: "show", id: runId, account });
    const recordedValues = showsValues
      ? recordedValuesOf(
        await operatorClient.sendRequest(deployedWorkflow, { action: "export", id: runId, account }),
      )
      : undefined;
    const valuesSectionText = recordedValues === undefined ? "" : `\n${valuesText(recordedValues, io)}`;
    io.out(
      io.json
        ? `${jsonLine({ ...run, values: recordedValues })}\n`
        : runDetailsText(run, deployedWorkflow.service, io) + valuesSectionText,
    );
  } else if (action === "export") {
    await writeOutput(
      io,
      `${jsonLine(await operatorClient.sendRequest(deployedWorkflow, { action, id: runId, account }))}\n`,
      outputPath,
    );
  } else {
    const { pausedAt } = await operatorClient.sendRequest(deployedWorkflow, {
      action,
      id: runId,
      account,
      noEffect: stepHadNoEffect || undefined,
      force: force || undefined,
    });
    const pauseNote = pausedAt === undefined
      ? ""
      : ". The workflow is paused, so no step begins before the pause ends";
    const forceNote = action === "cancel" && force
      ? ". It still waits for each child that it can reach, also for one that is blocked"
      : "";
    const text = `${ACTION_PAST_TENSE[action]} the run ${sanitize(runId)}${forceNote}${pauseNote}`;
    io.out(`${io.json ? jsonLine({ action, id: runId, pausedAt }) : text}\n`);
  }
}
