/**
 * Findings about scheduled jobs.
 *
 * @module
 */

import { parseLastRunText, parseNextRunText } from "../../../os/sync/last_run.ts";
import { readResourceUsage } from "../../inspect/resources.ts";
import type { Finding, MeshSnapshot } from "../findings.ts";
import { formatDuration } from "../view/duration.ts";

/** A job is reported if it is overdue by more than this, in ms. */
const MAX_OVERDUE_TIME = 60_000;

/**
 * Returns a finding for each job that has stopped running, or whose last run has failed. It reads both the store and
 * the nodes. The store has the last scheduled run, even if that run's node has stopped. The nodes also know the manual
 * runs of `muon job`, which are not stored.
 */
export async function checkJobs(
  { commandLine, answers: nodeResponses, records, signal }: MeshSnapshot,
): Promise<readonly Finding[]> {
  const reportedJobs = nodeResponses.flatMap(({ record, node, value: nodeStats }) =>
    (nodeStats?.recent?.jobs ?? []).map((job) => ({ ...job, service: record.name, node }))
  );
  const findingPromisesPerService = Array.from(
    Map.groupBy(reportedJobs, ({ service: serviceName }) => serviceName),
    async ([serviceName, jobs]) => {
      const recordToQuery = records.find(({ nodes }) => jobs.some(({ node }) => nodes.includes(node)));
      const { resources: resourceReports = [] } = recordToQuery === undefined
        ? {}
        : await readResourceUsage(commandLine, recordToQuery, signal, ["schedule "]);
      const resourceFacts = resourceReports.flatMap(({ facts: resourceFacts }) => resourceFacts);
      return Array.from(Map.groupBy(jobs, ({ name: jobName }) => jobName)).flatMap(
        ([jobName, nodeReports]): Finding | [] => {
          const { method: methodName } = nodeReports[0]!;
          const jobFact = resourceFacts.find((jobFact) => jobFact.name === jobName);
          const lastStoredRun = parseLastRunText(jobFact?.note);
          const dueAt = parseNextRunText(jobFact?.value);
          const overdueMs = commandLine.system.clock.wall() - dueAt;
          if (overdueMs > MAX_OVERDUE_TIME) {
            return {
              ok: "warn",
              isUrgent: true,
              what: `${serviceName} ${methodName}: the job has been due for ${
                formatDuration(overdueMs / 1_000)
              }${lastStoredRun?.status === "started" ? ", and its last run has not ended" : ""}`,
              next:
                `muon logs ${serviceName} --level warn; a shorter timeout of @Every ends a run that hangs`,
              about: { kind: "service", service: serviceName },
            };
          }
          const runReports = lastStoredRun === undefined || lastStoredRun.status === "started"
            ? nodeReports
            : [...nodeReports, lastStoredRun];
          const { time: lastRunAt = 0, status: lastRunStatus = "ok" } = runReports.toSorted((a, b) =>
            (a.time ?? 0) - (b.time ?? 0)
          ).at(-1)!;
          if (lastRunStatus === "ok") return [];
          const ageText = formatDuration(Math.max(0, commandLine.system.clock.wall() - lastRunAt) / 1_000);
          return {
            ok: "warn",
            isUrgent: true,
            what:
              `${serviceName} ${methodName}: the job's last run failed with ${lastRunStatus}, ${ageText} ago`,
            next:
              `muon logs ${serviceName} --level error, and after the fix: muon job ${serviceName} ${methodName}`,
            about: { kind: "failure", service: serviceName, name: methodName },
          };
        },
      );
    },
  );
  return (await Promise.all(findingPromisesPerService)).flat();
}
