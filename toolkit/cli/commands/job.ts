/** `muon job` */
import { MuonError } from "../../../mod.ts";
import { callAsOwner } from "../../../os/nodes/owner_call.ts";
import { lacksEndpoint, registeredNodesOf } from "../../../os/nodes/registered_nodes.ts";
import type { JobResult } from "../../../runtime/model/job.ts";
import { isReady } from "../../../runtime/model/record/readiness.ts";
import { CommandError, defineCommand, type Io, wrongUse } from "../command.ts";
import { findService } from "../services.ts";
import { jsonLine } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";

export default defineCommand({
  summary: "Runs a scheduled job now, and waits for its result",
  usage: "SERVICE JOB",
  words: ["service", "any"],
  examples: ["job shop.reports nightly"],
  details: "JOB is a method with @Every. A run in progress ends first, and the schedule stays as it is.\n" +
    "Here, --timeout has no default. A run that has begun goes on if the command ends.",
  needs: "mesh",
  async run(io, line) {
    const [service, name, unexpectedWord] = line.words;
    if (service === undefined || name === undefined || unexpectedWord !== undefined) {
      throw wrongUse("job takes a service and one of its jobs", "muon help job");
    }
    // Accept `SERVICE/JOB` too, because `muon get` prints the names of jobs in that format.
    const jobName = name.startsWith(`${service}/`) ? name.slice(service.length + 1) : name;
    const registeredNodes = registeredNodesOf(await findService(await line.registry(), service, io.signal));
    const nodeAccess = {
      caller: await line.mesh(),
      system: line.system,
      timeout: line.flags.timeout ?? Infinity,
    };
    const runJobRequest = { endpoint: "Debug.RunJob", input: { job: jobName }, signal: io.signal };
    let refusalError: Error | undefined;
    // Try the ready nodes first, and among them those with the newest version.
    for (
      const registeredNode of registeredNodes.toReversed().sort((a, b) =>
        Number(isReady(b.node)) - Number(isReady(a.node))
      )
    ) {
      const result = await callAsOwner<JobResult>(nodeAccess, registeredNode, runJobRequest).catch((error) =>
        MuonError.from(error)
      );
      if (!(result instanceof MuonError)) return reportJobResult(io, `${service} ${jobName}`, result);
      if (!result.notProcessed && !lacksEndpoint(result)) {
        if (!["deadline_exceeded", "unavailable"].includes(result.status)) throw result;
        const advice = `the job may have run, or may still be running: muon logs ${service}`;
        throw new CommandError(result.detail, { next: advice, status: result.status });
      }
      if (result.status === "not_found") {
        refusalError ??= new CommandError(result.detail, {
          next: `muon get ${service}`,
          status: "not_found",
        });
      } else if (result.status !== "unimplemented") refusalError ??= result;
    }
    throw refusalError ?? new CommandError(`No node of ${service} can run a job on demand`, {
      next: "upgrade its muon; on the edge, only the platform starts jobs",
      status: "unimplemented",
    });
  },
});

function reportJobResult(io: Io, jobLabel: string, result: JobResult): number {
  const { status, detail, trace } = result;
  if (status !== "ok") {
    throw new CommandError(`${jobLabel} has failed: ${detail}`, { next: `muon trace ${trace}`, status });
  }
  io.out(io.json ? `${jsonLine(result)}\n` : `${styleOf(io).green("✓")} ${sanitize(jobLabel)} is done\n`);
  return 0;
}
