/**
 * Findings about scheduled jobs.
 *
 * @module
 */

import { lastRunIn, nextRunIn } from "../../os/sync/last_run.ts";
import { readUsage } from "../inspect/resources.ts";
import type { Finding, Survey } from "./findings.ts";
import { ago } from "./view/duration.ts";

/** For how long a job may be due before it is reported, in ms. */
const BEHIND = 60_000;

/**
 * Returns the jobs that have stopped running, or whose last run has failed. The store knows the last scheduled run, also of a node that has stopped.
 * The nodes also know the runs of `muon job`, which are not stored.
 */
export async function checkJobs({ line, answers, records, signal }: Survey): Promise<readonly Finding[]> {
  const known = answers.flatMap(({ record, node, value }) =>
    (value?.recent?.jobs ?? []).map((job) => ({ ...job, service: record.name, node }))
  );
  const ofServices = Array.from(Map.groupBy(known, ({ service }) => service), async ([service, jobs]) => {
    const asked = records.find(({ nodes }) => jobs.some(({ node }) => nodes.includes(node)));
    const { resources = [] } = asked === undefined ? {} : await readUsage(line, asked, signal, ["schedule "]);
    const facts = resources.flatMap(({ facts }) => facts);
    return Array.from(Map.groupBy(jobs, ({ name }) => name)).flatMap(([name, onNodes]): Finding | [] => {
      const { method } = onNodes[0]!;
      const fact = facts.find((fact) => fact.name === name);
      const stored = lastRunIn(fact?.note);
      const due = nextRunIn(fact?.value);
      const overdue = line.system.clock.wall() - due;
      // While a job runs, a node of an earlier release reports the time of that run as the next.
      if (overdue > BEHIND && due > (stored?.time ?? 0)) {
        return {
          ok: "warn",
          isUrgent: true,
          what: `${service} ${method}: the job has been due for ${ago(overdue / 1_000)}${
            stored?.status === "started" ? ", and its last run has not ended" : ""
          }`,
          next: `muon logs ${service} --level warn; a shorter timeout of @Every ends a run that hangs`,
          about: { kind: "service", service },
        };
      }
      const runs = stored === undefined || stored.status === "started" ? onNodes : [...onNodes, stored];
      const { time = 0, status = "ok" } = runs.toSorted((a, b) => (a.time ?? 0) - (b.time ?? 0)).at(-1)!;
      if (status === "ok") return [];
      const age = ago(Math.max(0, line.system.clock.wall() - time) / 1_000);
      return {
        ok: "warn",
        isUrgent: true,
        what: `${service} ${method}: the job's last run failed with ${status}, ${age} ago`,
        next: `muon logs ${service} --level error, and after the fix: muon job ${service} ${method}`,
        about: { kind: "failure", service, name: method },
      };
    });
  });
  return (await Promise.all(ofServices)).flat();
}
