/**
 * Findings about scheduled jobs.
 *
 * @module
 */

import { parseLastRunText, parseNextRunText } from "../../os/sync/last_run.ts";
import { readResourceUsage } from "../inspect/resources.ts";
import type { Finding, MeshSnapshot } from "./findings.ts";
import { formatDuration } from "./view/duration.ts";

/** A job is reported if it is overdue by more than this, in ms. */
const MAX_OVERDUE_TIME = 60_000;

/**
 * Returns a finding for each job that has stopped running, or whose last run has failed. It reads both the store and
 * the nodes. The store has the last scheduled run, even if that run's node has stopped. The nodes also know the manual
 * runs of `muon job`, which are not stored.
 */
export async function checkJobs(
  { line, answers, records, signal }: MeshSnapshot,
): Promise<readonly Finding[]> {
  const reportedJobs = answers.flatMap(({ record, node, value }) =>
    (value?.recent?.jobs ?? []).map((job) => ({ ...job, service: record.name, node }))
  );
  const findingsByService = Array.from(
    Map.groupBy(reportedJobs, ({ service }) => service),
    async ([service, jobs]) => {
      const recordToQuery = records.find(({ nodes }) => jobs.some(({ node }) => nodes.includes(node)));
      const { resources = [] } = recordToQuery === undefined
        ? {}
        : await readResourceUsage(line, recordToQuery, signal, ["schedule "]);
      const facts = resources.flatMap(({ facts }) => facts);
      return Array.from(Map.groupBy(jobs, ({ name }) => name)).flatMap(
        ([name, nodeReports]): Finding | [] => {
          const { method } = nodeReports[0]!;
          const jobFact = facts.find((jobFact) => jobFact.name === name);
          const lastStoredRun = parseLastRunText(jobFact?.note);
          const dueAt = parseNextRunText(jobFact?.value);
          const overdueMs = line.system.clock.wall() - dueAt;
          // Ignore a due time that is not later than the last stored run: while a job runs, a node of an earlier release
          // reports the time of that run as the next due time.
          if (overdueMs > MAX_OVERDUE_TIME && dueAt > (lastStoredRun?.time ?? 0)) {
            return {
              ok: "warn",
              isUrgent: true,
              what: `${service} ${method}: the job has been due for ${formatDuration(overdueMs / 1_000)}${
                lastStoredRun?.status === "started" ? ", and its last run has not ended" : ""
              }`,
              next: `muon logs ${service} --level warn; a shorter timeout of @Every ends a run that hangs`,
              about: { kind: "service", service },
            };
          }
          const runs = lastStoredRun === undefined || lastStoredRun.status === "started"
            ? nodeReports
            : [...nodeReports, lastStoredRun];
          const { time = 0, status = "ok" } = runs.toSorted((a, b) => (a.time ?? 0) - (b.time ?? 0)).at(-1)!;
          if (status === "ok") return [];
          const ageText = formatDuration(Math.max(0, line.system.clock.wall() - time) / 1_000);
          return {
            ok: "warn",
            isUrgent: true,
            what: `${service} ${method}: the job's last run failed with ${status}, ${ageText} ago`,
            next: `muon logs ${service} --level error, and after the fix: muon job ${service} ${method}`,
            about: { kind: "failure", service, name: method },
          };
        },
      );
    },
  );
  return (await Promise.all(findingsByService)).flat();
}
