/** `muon stats` */
import type { Stats } from "../../../runtime/server/debug.ts";
import { again, WATCH } from "../again.ts";
import { defineCommand } from "../command.ts";
import { eachNode, isAlive, type NodeAnswer, reasonOf } from "../nodes.ts";
import { methodsOf, nothingIn, servicesOf, shortIds } from "../services.ts";
import { ago, millis, quantile } from "../view/duration.ts";
import { jsonLine } from "../view/json.ts";
import { type Cell, table } from "../view/table.ts";

export default defineCommand({
  summary: "Shows how often each method was called, what failed, and how long it took",
  usage: "[SERVICE]",
  words: ["service"],
  examples: ["stats", "stats shop.payments --watch"],
  flags: WATCH,
  details:
    "Each node counts since it started. NOW are calls that run; P50 and P99 are the median and the slowest 1%.",
  needs: "mesh",
  run: (io, line) =>
    again(io, line, async (io) => {
      const records = await servicesOf(line, io.signal);
      const answers = await eachNode<Stats>(line, records, { endpoint: "Debug.Stats", signal: io.signal });
      if (io.json) {
        const all = answers.map(({ record, node, value, error }) => ({
          service: record.name,
          version: record.version,
          node: node.id,
          ...(error === undefined ? value : { error: error.detail }),
        }));
        io.out(`${jsonLine(all)}\n`);
      } else if (records.length === 0) io.out(nothingIn(await line.registry()));
      else {
        const ids = shortIds(records);
        const hasMemory = answers.some((answer) => memoryOf(answer) !== "");
        const rows = answers.flatMap((answer) =>
          rowsOf(answer, ids.get(answer.node)!).map((row) => hasMemory ? [...row, memoryOf(answer)] : row)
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
      return answers.every(isAlive) ? 0 : 1;
    }),
});

/** Returns "" if it is unknown. A sidecar knows only its own memory, not its program's. */
function memoryOf({ node, value }: NodeAnswer<Stats>): string {
  if (typeof value?.memory !== "number" || node.metadata.sidecar !== undefined) return "";
  return `${Math.round(value.memory / 2 ** 20)} MiB`;
}

function rowsOf(answer: NodeAnswer<Stats>, id: string): readonly (readonly Cell[])[] {
  const { record, value, error } = answer;
  const start = [record.name, id];
  const blank = ["", "", "", "", "", ""];
  if (error !== undefined) {
    const text = isAlive(answer) ? "(no stats)" : reasonOf(error);
    return [[...start, isAlive(answer) ? text : { text, colour: "red" }, ...blank]];
  }
  if (answer.node.metadata.sidecar !== undefined) {
    return [[...start, "(its sidecar does not see its calls)", ...blank]];
  }
  if (typeof value?.endpoints !== "object" || value.endpoints === null) {
    return [[...start, "(no stats)", ...blank]];
  }
  const members = new Map(methodsOf([record]).map(({ name, metadata }) => [name, metadata.member ?? name]));
  const rows = Object.entries(value.endpoints).map(([endpoint, counts]): readonly Cell[] => {
    const { requests, errors, inflight, latency } = counts;
    const time = (q: number) => {
      const ms = latency === undefined ? undefined : quantile(latency.counts, value.buckets ?? [], q);
      return ms === undefined ? "–" : millis(ms);
    };
    return [
      ...start,
      members.get(endpoint) ?? endpoint,
      String(requests),
      errors > 0 ? { text: String(errors), colour: "red" } : "0",
      String(inflight),
      time(0.5),
      time(0.99),
      ago(value.uptime),
    ];
  });
  return rows.length > 0 ? rows : [[...start, "(no methods)", ...blank.slice(1), ago(value.uptime)]];
}
