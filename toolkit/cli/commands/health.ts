/** `muon health` */
import { formatFailingChecks } from "../../inspect/failing_checks.ts";
import { runOrWatch, WATCH_FLAG } from "../internal/watch_flag.ts";
import { defineCommand } from "../command.ts";
import { healthOfNodes, type HealthResponse } from "../internal/node_health.ts";
import { isAlive, shortReasonOf } from "../nodes.ts";
import { emptyRegistryText, selectedServiceRecordsOf, shortNodeIdsOf } from "../services.ts";
import { formatMillis } from "../view/duration.ts";
import { printJson } from "../view/json.ts";
import { sanitize } from "../view/style.ts";
import { formatTable } from "../view/table.ts";

export default defineCommand({
  summary: "Asks each node how it is",
  usage: "[SERVICE]",
  words: ["service"],
  examples: ["health", "health shop.payments", "health --watch"],
  flags: WATCH_FLAG,
  details:
    "It ends with 1 if a node is not well. MS is the time of a second call, as the first one connects.",
  needs: "mesh",
  run: (io, commandLine) =>
    runOrWatch(io, commandLine, async (io) => {
      const records = await selectedServiceRecordsOf(commandLine, io.signal);
      const responses = await healthOfNodes(commandLine, records, { signal: io.signal, warm: true });
      const responsesWithStatus = responses.map((response) => ({ ...response, status: statusOf(response) }));
      if (io.json) {
        const nodeSummaries = responsesWithStatus.map((
          {
            record: { name, version },
            node: { id, address },
            status,
            ms: responseTimeMs,
            error,
            failingChecks,
            value: healthReport,
          },
        ) => ({
          service: name,
          version,
          node: id,
          address,
          status,
          ms: Math.round(responseTimeMs * 10) / 10,
          ...(status === "ok" || error === undefined ? {} : { error: error.detail }),
          ...(failingChecks === undefined ? {} : { failing: failingChecks }),
          ...(healthReport?.warnings === undefined ? {} : { warnings: healthReport.warnings }),
          ...(healthReport?.stalled === undefined ? {} : { stalled: healthReport.stalled }),
        }));
        printJson(io, nodeSummaries);
      } else if (records.length === 0) io.out(emptyRegistryText(await commandLine.registry()));
      else {
        const shortIdByNode = shortNodeIdsOf(records);
        const tableRows = responsesWithStatus.map((
          { record: { name, version }, node, status, ms: responseTimeMs, error },
        ) => [
          name,
          version,
          shortIdByNode.get(node)!,
          node.address,
          status === "ok"
            ? { text: "ok", colour: "green" as const }
            : { text: error === undefined ? status : shortReasonOf(error), colour: "red" as const },
          formatMillis(responseTimeMs),
        ]);
        const columns = [
          "SERVICE",
          "VERSION",
          "NODE",
          "ADDRESS",
          { title: "STATUS", flexible: true },
          { title: "MS", right: true },
        ];
        io.out(formatTable(columns, tableRows, { io }));
        for (const { record, node, failingChecks, value: healthReport } of responsesWithStatus) {
          for (const [subscriptionLabel, warning] of Object.entries(Object(healthReport?.warnings))) {
            io.out(
              `${sanitize(`${record.name} ${shortIdByNode.get(node)}, ${subscriptionLabel}: ${warning}`)}\n`,
            );
          }
          for (const [outboxName, reason] of Object.entries(Object(healthReport?.stalled))) {
            io.out(
              `${sanitize(`${record.name} ${shortIdByNode.get(node)}, outbox ${outboxName}: ${reason}`)}\n`,
            );
          }
          if (failingChecks === undefined) continue;
          io.out(
            `${
              sanitize(
                `${record.name} ${shortIdByNode.get(node)} is not ready: ${
                  formatFailingChecks(failingChecks)
                }`,
              )
            }\n`,
          );
        }
      }
      return responsesWithStatus.every(({ status }) => status === "ok") ? 0 : 1;
    }),
});

function statusOf(response: HealthResponse): string {
  if (response.error !== undefined) return isAlive(response) ? "ok" : response.error.status;
  const status: unknown = response.value?.status;
  if (status === "ok" && response.failingChecks !== undefined) return "not ready";
  if (status === "ok" && response.value?.deaf !== undefined) return "receives no events";
  if (status === "ok" && response.value?.warnings !== undefined) return "needs attention";
  if (status === "ok" && response.value?.stalled !== undefined) return "outbox stalled";
  // Count a response without a string status as `ok`: a node that does not run muon may respond with anything.
  return typeof status === "string" ? status : "ok";
}
