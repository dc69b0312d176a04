/** `muon stats` */
import type { Stats } from "../../../runtime/server/debug.ts";
import { runOrWatch, WATCH_FLAG } from "../watch_flag.ts";
import { defineCommand } from "../command.ts";
import { callEachNode, isAlive, type NodeResponse, shortReasonOf } from "../nodes.ts";
import { emptyRegistryText, methodsOf, servicesOf, shortIds } from "../services.ts";
import { formatDuration, formatMillis, quantile } from "../view/duration.ts";
import { jsonLine } from "../view/json.ts";
import { type Cell, table } from "../view/table.ts";

export default defineCommand({
  summary: "Shows how often each method was called, what failed, and how long it took",
  usage: "[SERVICE]",
  words: ["service"],
  examples: ["stats", "stats shop.payments --watch"],
  flags: WATCH_FLAG,
  details:
    "Each node counts since it started. NOW are calls that run; P50 and P99 are the median and the slowest 1%.",
  needs: "mesh",
  run: (io, line) =>
    runOrWatch(io, line, async (io) => {
      const records = await servicesOf(line, io.signal);
      const responses = await callEachNode<Stats>(line, records, {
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
        io.out(`${jsonLine(nodeStats)}\n`);
      } else if (records.length === 0) io.out(emptyRegistryText(await line.registry()));
      else {
        const shortIdByNode = shortIds(records);
        const hasMemory = responses.some((response) => memoryTextOf(response) !== "");
        const rows = responses.flatMap((response) =>
          rowsOf(response, shortIdByNode.get(response.node)!).map((row) =>
            hasMemory ? [...row, memoryTextOf(response)] : row
          )
        );
        const columns = [
          "SERVICE",
          "NODE",
          { title: "METHOD", flexible: true },
          ...["CALLS", "ERRORS", "NOW", "P50 MS", "P99 MS", "UP"].map((title) => ({ title, right: true })),
          ...(hasMemory ? [{ title: "MEMORY", right: true }] : []),
        ];
        io.out(table(columns, rows, { io }));
      }
      return responses.every(isAlive) ? 0 : 1;
    }),
});

/**
 * Returns a node's memory use as text, or `""` if it is unknown. It is unknown for a program behind a sidecar, because
 * the sidecar knows only its own memory.
 */
function memoryTextOf({ node, value }: NodeResponse<Stats>): string {
  if (typeof value?.memory !== "number" || node.metadata.sidecar !== undefined) return "";
  return `${Math.round(value.memory / 2 ** 20)} MiB`;
}

function rowsOf(response: NodeResponse<Stats>, shortNodeId: string): readonly (readonly Cell[])[] {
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
  const memberByEndpoint = new Map(
    methodsOf([record]).map(({ name, metadata }) => [name, metadata.member ?? name]),
  );
  const rows = Object.entries(nodeStats.endpoints).map(([endpoint, endpointStats]): readonly Cell[] => {
    const { requests, errors, inflight, latency } = endpointStats;
    const formatQuantile = (q: number) => {
      const latencyMs = latency === undefined
        ? undefined
        : quantile(latency.counts, nodeStats.buckets ?? [], q);
      return latencyMs === undefined ? "–" : formatMillis(latencyMs);
    };
    return [
      ...leadingCells,
      memberByEndpoint.get(endpoint) ?? endpoint,
      String(requests),
      errors > 0 ? { text: String(errors), colour: "red" } : "0",
      String(inflight),
      formatQuantile(0.5),
      formatQuantile(0.99),
      formatDuration(nodeStats.uptime),
    ];
  });
  return rows.length > 0
    ? rows
    : [[...leadingCells, "(no methods)", ...blankCells.slice(1), formatDuration(nodeStats.uptime)]];
}
