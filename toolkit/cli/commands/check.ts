/** `muon check` */
import { defineCommand } from "../command.ts";
import { writeNote } from "../internal/errors.ts";
import { saveServices } from "../internal/saved_services.ts";
import { printJson } from "../view/json.ts";
import { sanitize } from "../view/style.ts";
import { pairsWithRunning, pairsWithSaved, withoutRepeats } from "../check/version_pairs.ts";
import { dataFindings, findingsIn, warningsOf, withCallers } from "../check/breaking_changes.ts";
import { checkOpenRuns } from "../check/open_runs.ts";
import { printReport, titleOf, workflowTitleOf } from "../check/report.ts";

export default defineCommand({
  summary: "Says whether a new version of a service would break callers or stored data",
  usage: "FILE|SERVICE",
  words: ["service"],
  examples: ["check orders.ts", "check shop.orders", "check orders.ts --accept order.placed"],
  flags: {
    accept: { type: "string", help: "Topics, buckets, tables, workflows changed on purpose, with commas" },
    save: { type: "string", help: "Write the descriptions of the services to this file" },
    against: { type: "string", help: "Compare with that file instead of the running versions" },
  },
  details:
    "A file is compared with the versions of its services that are running: it is started with --describe, which\n" +
    "prints its schemas. Of a service, the running versions are compared with each other.\n" +
    "A file also replays the open runs of its workflows, without running a step: one run for each version and sequence\n" +
    "of names, among up to 1000 runs of a workflow. With --save or --against, it replays nothing.\n" +
    "It also fails for what would fail the file's start, as far as that needs no server. With --save or --against,\n" +
    "it checks only the code, and not the settings.\n" +
    "Without a word, it checks the files that muon.json lists for muon dev.",
  needs: "mesh",
  async run(io, commandLine) {
    const { save: savePath, against: baselinePath } = commandLine.flags;
    const isOffline = (savePath ?? baselinePath) !== undefined;
    const { versionPairs: allPairs, unpairedServices, checkedServices, deployment } =
      await (isOffline ? pairsWithSaved(io, commandLine, baselinePath) : pairsWithRunning(io, commandLine));
    const versionPairs = withoutRepeats(allPairs);
    const acceptedNames = commandLine.flags.accept?.split(",").map((name) => name.trim()) ?? [];
    const findings = [
      ...isOffline ? findingsIn(versionPairs) : await withCallers(io, commandLine, findingsIn(versionPairs)),
      ...versionPairs.flatMap((versionPair) => dataFindings(versionPair, acceptedNames)),
    ];
    const workflowReports = deployment === undefined
      ? []
      : await checkOpenRuns(io, commandLine, { ...deployment, acceptedNames });
    const allFindings = [...findings, ...workflowReports.flatMap((report) => report.findings)];
    if (io.json) {
      printJson(io, allFindings);
      for (const versionPair of versionPairs) {
        for (const warning of warningsOf(versionPair, acceptedNames)) {
          writeNote(io, `${titleOf(versionPair)}: ${warning}`);
        }
      }
      for (const report of workflowReports) {
        for (const warning of report.warnings) writeNote(io, `${workflowTitleOf(report)}: ${warning}`);
      }
    } else {
      printReport(io, {
        versionPairs,
        unpairedServices,
        findings,
        workflowReports,
        accepted: acceptedNames,
        against: baselinePath,
      });
    }
    if (allFindings.length > 0) return 1;
    if (savePath !== undefined) {
      await saveServices(savePath, checkedServices);
      if (!io.json) {
        io.out(`${savePath} describes ${sanitize(checkedServices.map(({ name }) => name).join(", "))}\n`);
      }
    }
    return 0;
  },
});
