/** `muon stats` */
import type { Stats } from "../../../runtime/server/debug.ts";
import { runOrWatch, WATCH_FLAG } from "../internal/watch_flag.ts";
import { defineCommand } from "../command.ts";
import { callEachNode, isAlive, type NodeResponse, shortReasonOf } from "../nodes.ts";
import { emptyRegistryText, methodsOf, selectedServiceRecordsOf, shortNodeIdsOf } from "../services.ts";
import { formatDuration, formatMillis, quantile } from "../view/duration.ts";
import { printJson } from "../view/json.ts";
import { type Cell, formatTable } from "../view/table.ts";

export default defineCommand({
  summary: "Shows how often each method was called, what failed, and how long it took",
  usage: "[SERVICE]",
  words: ["service"],
  examples: ["stats", "stats shop.payments --watch"],
  flags: WATCH_FLAG,
  details:
    "Each node counts since it started. NOW are calls that run; P50 and P99 are the median and the slowest 1%.",
  needs: "mesh",
  run: (io, commandLine) =>
    runOrWatch(io, commandLine, async (io) => {
      const records = await selectedServiceRecordsOf(commandLine, io.signal);
      const responses = await callEachNode<Stats>(commandLine, records, {
        endpoint: "Debug.Stats",
        signal: io.signal,
      });
      if (io.json) {
        const nodeStats = responses.map(({ record, node, value, error }) => ({
          service: record.name,
          version: record.version,
          node: node.id,
          ...(error === undefined ? value : { error: error.detail }),
        }));
        printJson(io, nodeStats);
      } else if (records.length === 0) io.out(emptyRegistryText(await commandLine.registry()));
      else {
        const shortIdByNode = shortNodeIdsOf(records);
        const hasMemoryColumn = responses.some((response) => memoryTextOf(response) !== "");
        const tableRows = responses.flatMap((response) =>
          statsRowsOf(response, shortIdByNode.get(response.node)!).map((row) =>
            hasMemoryColumn ? [...row, memoryTextOf(response)] : row
          )
        );
        const columns = [
          "SERVICE",
          "NODE",
          { title: "METHOD", flexible: true },
          ...["CALLS", "ERRORS", "NOW", "P50 MS", "P99 MS", "UP"].map((title) => ({ title, right: true })),
          ...(hasMemoryColumn ? [{ title: "MEMORY", right: true }] : []),
        ];
        io.out(formatTable(columns, tableRows, { io }));
      }
      return responses.every(isAlive) ? 0 : 1;
    }),
});

/**
 * Returns a node's memory use as text, or `""` if it is unknown. It is unknown for a program behind a sidecar, because
 * the sidecar knows only its own memory.
 */
function memoryTextOf({ node, value: nodeStats }: NodeResponse<Stats>): string {
  if (typeof nodeStats?.memory !== "number" || node.metadata.sidecar !== undefined) return "";
  return `${Math.round(nodeStats.memory / 2 ** 20)} MiB`;
}

function statsRowsOf(response: NodeResponse<Stats>, shortNodeId: string): readonly (readonly Cell[])[] {
  const { record, value: nodeStats, error } = response;
  const leadingCells = [record.name, shortNodeId];
  const blankCells = ["", "", "", "", "", ""];
  if (error !== undefined) {
    const noStatsText = isAlive(response) ? "(no stats)" : shortReasonOf(error);
    return [[
      ...leadingCells,
      isAlive(response) ? noStatsText : { text: noStatsText, colour: "red" },
      ...blankCells,
    ]];
  }
  if (response.node.metadata.sidecar !== undefined) {
    return [[...leadingCells, "(its sidecar does not see its calls)", ...blankCells]];
  }
  if (typeof nodeStats?.endpoints !== "object" || nodeStats.endpoints === null) {
    return [[...leadingCells, "(no stats)", ...blankCells]];
  }
  const methodNameByEndpoint = new Map(
    methodsOf([record]).map(({ name, metadata }) => [name, metadata.member ?? name]),
  );
  const tableRows = Object.entries(nodeStats.endpoints).map(([endpoint, endpointStats]): readonly Cell[] => {
    const { requests: requestCount, errors: errorCount, inflight: inflightCount, latency: latencyHistogram } =
      endpointStats;
    const formatQuantile = (quantileFraction: number) => {
      const latencyMs = latencyHistogram === undefined
        ? undefined
        : quantile(latencyHistogram.counts, nodeStats.buckets ?? [], quantileFraction);
      return latencyMs === undefined ? "–" : formatMillis(latencyMs);
    };
    return [
      ...leadingCells,
      methodNameByEndpoint.get(endpoint) ?? endpoint,
      String(requestCount),
      errorCount > 0 ? { text: String(errorCount), colour: "red" } : "0",
      String(inflightCount),
      formatQuantile(0.5),
      formatQuantile(0.99),
      formatDuration(nodeStats.uptime),
    ];
  });
  return tableRows.length > 0
    ? tableRows
    : [[...leadingCells, "(no methods)", ...blankCells.slice(1), formatDuration(nodeStats.uptime)]];
}
