/** `muon logs` */
import { matchesLogQuery } from "../../../os/log/nodes.ts";
import { followLines } from "../../../os/shared/follow_lines.ts";
import { processKey, registeredNodesOf } from "../../../os/shared/registered_nodes.ts";
import { linesOf, type NodeLine } from "../../../os/shared/recordings.ts";
import type { Node, Registry, ServiceRecord } from "../../../plugin.ts";
import { LOG_LEVELS } from "../../../runtime/base/log/logger.ts";
import { defineCommand, type Io, wrongUse } from "../command.ts";
import { writeNote } from "../internal/errors.ts";
import { nodeAccessOf, readRecordings, reportUnreadNodes } from "../internal/recordings.ts";
import { allServices, selectedServiceRecordsOf, shortNodeIdsOf } from "../services.ts";
import { jsonLine } from "../view/json.ts";
import { sanitize, type Style, styleOf } from "../view/style.ts";

const LEVEL_COLOURS: Readonly<Record<string, keyof Style>> = { debug: "dim", warn: "yellow", error: "red" };

export default defineCommand({
  summary: "Shows the log lines of all nodes, in one order",
  usage: "[SERVICE]",
  words: ["service"],
  examples: ["logs shop.payments --level warn", "logs --follow", "logs --since 5m"],
  flags: {
    follow: { type: "boolean", help: "Continue with new lines" },
    level: { type: "string", help: "Lowest level: debug, info, warn, error" },
    since: { type: "period", help: "Only lines that are at most this old: 30s, 5m" },
  },
  details: "Each node keeps its latest 1,000 lines in memory.",
  needs: "mesh",
  async run(io, commandLine) {
    const { level = "debug", since: maxAgeMs, follow: shouldFollow } = commandLine.flags;
    const minLevel = LOG_LEVELS.find((candidate) => candidate === level);
    if (minLevel === undefined) {
      throw wrongUse(`There is no level ${level}; it is one of ${LOG_LEVELS.join(", ")}`, "muon help logs");
    }
    const logQuery = {
      level: minLevel,
      since: maxAgeMs === undefined ? undefined : commandLine.system.clock.wall() - maxAgeMs,
    };
    let colocatedServiceNames: ReadonlySet<unknown> = new Set();
    // Hide the lines that concern only other services of the same process. A log line about a call has the caller in
    // `from`, and the called service in `service`.
    const isLineOfOtherService = (
      { record, line: { from: callerName, service: serviceName } }: NodeLine,
    ): boolean =>
      ![callerName, serviceName].includes(record.name) &&
      (colocatedServiceNames.has(callerName) || colocatedServiceNames.has(serviceName));
    const printLines = (lines: readonly NodeLine[], records: readonly ServiceRecord[]): number => {
      // Look up short ids by the node's id, because a followed stream keeps the node object from when it began, which
      // may not be in `records`.
      const shortIdByNodeId = new Map(
        Array.from(shortNodeIdsOf(records), ([{ id }, shortId]) => [id, shortId]),
      );
      const shortIdByNode = new Map(lines.map(({ node }) => [node, shortIdByNodeId.get(node.id) ?? node.id]));
      const matchingLines = lines.filter((nodeLogLine) =>
        matchesLogQuery(nodeLogLine.line, logQuery) && !isLineOfOtherService(nodeLogLine)
      );
      for (const nodeLogLine of matchingLines) {
        io.out(formatNodeLogLine(nodeLogLine, { io, ids: shortIdByNode }));
      }
      return matchingLines.length;
    };
    const findRecords = () => selectedServiceRecordsOf(commandLine, io.signal);
    const records = await findRecords();
    if (commandLine.words.length > 0) {
      colocatedServiceNames = await servicesInSameProcesses(records, await commandLine.registry(), io.signal);
    }
    if (!shouldFollow) {
      const recordings = await readRecordings(commandLine, records, { request: { what: ["lines"] }, io });
      if (printLines(linesOf(recordings), records) === 0) {
        writeNote(io, "No log lines found. Each node keeps its latest 1,000.");
      }
      return 0;
    }
    const logLineBatches = followLines(await nodeAccessOf(commandLine), {
      records: findRecords,
      signal: io.signal,
    });
    for await (const { lines, records, unread: unreadNodes } of logLineBatches) {
      reportUnreadNodes(io, unreadNodes);
      printLines(lines, records);
    }
    throw io.signal.reason;
  },
});

/**
 * Returns the names of the other services that run in the same processes as a service. All services of a process share
 * one log.
 */
async function servicesInSameProcesses(
  records: readonly ServiceRecord[],
  registry: Registry,
  signal: AbortSignal,
): Promise<ReadonlySet<string>> {
  const processKeys = new Set(registeredNodesOf(records).map(processKey));
  // Ignore a failure here, because a registry may allow looking up a service, but not listing all services.
  const registeredServices = await allServices(registry, signal).catch(() => []);
  const colocatedServiceNames = new Set(
    registeredServices.filter((otherService) =>
      registeredNodesOf(otherService.records).some((registeredNode) =>
        processKeys.has(processKey(registeredNode))
      )
    )
      .map(({ name }) => name),
  );
  for (const { name } of records) colocatedServiceNames.delete(name);
  return colocatedServiceNames;
}

/** Formats a node's log line, as text for people or as JSON. */
export function formatNodeLogLine(
  { record, node, line: logLine }: NodeLine,
  { io, ids: shortIdByNode }: {
    readonly io: Pick<Io, "json" | "colour">;
    readonly ids: ReadonlyMap<Node, string>;
  },
): string {
  const { time, level, message, service: serviceName = record.name, ...extraLogFields } = logLine;
  if (io.json) {
    return `${jsonLine({ time, level, message, service: serviceName, node: node.id, ...extraLogFields })}\n`;
  }
  const style = styleOf(io);
  const fieldTexts = Object.entries(extraLogFields).map(([key, value]) =>
    `${key}=${typeof value === "string" && /^[^\s"=]+$/.test(value) ? value : jsonLine(value)}`
  );
  const prefix = `${String(time).slice(11, 19)} ${serviceName} ${shortIdByNode.get(node) ?? node.id}`;
  const colour = LEVEL_COLOURS[level];
  const paddedLevel = String(level).padEnd(5);
  return `${style.dim(sanitize(prefix))} ${colour === undefined ? paddedLevel : style[colour](paddedLevel)} ${
    sanitize([message, ...fieldTexts].join(" "))
  }\n`;
}
