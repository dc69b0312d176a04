/** `muon job` */
import { MuonError } from "../../../mod.ts";
import { callAsOwner } from "../../../os/shared/owner_call.ts";
import { lacksEndpoint, registeredNodesOf } from "../../../os/shared/registered_nodes.ts";
import type { JobResult } from "../../../runtime/base/model/job.ts";
import { isReady } from "../../../runtime/base/model/record/readiness.ts";
import { CommandError, defineCommand, type Io, wrongUse } from "../command.ts";
import { findService } from "../services.ts";
import { jsonLine } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";

export default defineCommand({
  summary: "Runs a scheduled job now, and waits for its result",
  usage: "SERVICE JOB",
  words: ["service", "any"],
  examples: ["job shop.reports nightly"],
  details:
    "JOB is a method with @Every. A run in progress ends first. The run counts for a missed time, if there is one.\n" +
    "Here, --timeout has no default. A run that has begun goes on if the command ends.",
  needs: "mesh",
  async run(io, commandLine) {
    const [serviceName, jobArgument, unexpectedArgument] = commandLine.words;
    if (serviceName === undefined || jobArgument === undefined || unexpectedArgument !== undefined) {
      throw wrongUse("job takes a service and one of its jobs", "muon help job");
    }
    // Accept `SERVICE/JOB` too, because `muon get` prints the names of jobs in that format.
    const jobName = jobArgument.startsWith(`${serviceName}/`)
      ? jobArgument.slice(serviceName.length + 1)
      : jobArgument;
    const registeredNodes = registeredNodesOf(
      await findService(await commandLine.registry(), serviceName, io.signal),
    );
    const nodeAccess = {
      caller: await commandLine.mesh(),
      system: commandLine.system,
      timeout: commandLine.flags.timeout ?? Infinity,
    };
    const runJobRequest = { endpoint: "Debug.RunJob", input: { job: jobName }, signal: io.signal };
    let refusalError: Error | undefined;
    // Try the ready nodes first, and among them those with the newest version.
    for (
      const registeredNode of registeredNodes.toReversed().sort((a, b) =>
        Number(isReady(b.node)) - Number(isReady(a.node))
      )
    ) {
      const resultOrError = await callAsOwner<JobResult>(nodeAccess, registeredNode, runJobRequest).catch((
        error,
      ) => MuonError.from(error));
      if (!(resultOrError instanceof MuonError)) {
        return reportJobResult(io, `${serviceName} ${jobName}`, resultOrError);
      }
      if (!resultOrError.notProcessed && !lacksEndpoint(resultOrError)) {
        if (!["deadline_exceeded", "unavailable"].includes(resultOrError.status)) throw resultOrError;
        const advice = `the job may have run, or may still be running: muon logs ${serviceName}`;
        throw new CommandError(resultOrError.detail, { next: advice, status: resultOrError.status });
      }
      if (resultOrError.status === "not_found") {
        refusalError ??= new CommandError(resultOrError.detail, {
          next: `muon get ${serviceName}`,
          status: "not_found",
        });
      } else if (resultOrError.status !== "unimplemented") refusalError ??= resultOrError;
    }
    throw refusalError ?? new CommandError(`No node of ${serviceName} can run a job on demand`, {
      next: "on the edge, only the platform starts jobs",
      status: "unimplemented",
    });
  },
});

function reportJobResult(io: Io, jobLabel: string, result: JobResult): number {
  const { status, detail: errorDetail, trace: traceId } = result;
  if (status !== "ok") {
    throw new CommandError(`${jobLabel} has failed: ${errorDetail}`, {
      next: `muon trace ${traceId}`,
      status,
    });
  }
  io.out(io.json ? `${jsonLine(result)}\n` : `${styleOf(io).green("✓")} ${sanitize(jobLabel)} is done\n`);
  return 0;
}
