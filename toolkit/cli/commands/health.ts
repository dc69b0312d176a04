/** `muon health` */
import type { Health } from "../../process/command_line.ts";
import { again, WATCH } from "../again.ts";
import { defineCommand } from "../command.ts";
import { eachNode, isAlive, type NodeAnswer, reasonOf } from "../nodes.ts";
import { nothingIn, servicesOf, shortIds } from "../services.ts";
import { millis } from "../view/duration.ts";
import { jsonLine } from "../view/json.ts";
import { table } from "../view/table.ts";

export default defineCommand({
  summary: "Asks each node how it is",
  usage: "[SERVICE]",
  words: ["service"],
  examples: ["health", "health shop.payments", "health --watch"],
  flags: WATCH,
  details:
    "It ends with 1 if a node is not well. MS is the time of a second call, as the first one connects.",
  needs: "mesh",
  run: (io, line) =>
    again(io, line, async (io) => {
      const records = await servicesOf(line, io.signal);
      const answers = await eachNode<Health>(line, records, {
        endpoint: "Debug.Health",
        signal: io.signal,
        warm: true,
      });
      const all = answers.map((answer) => ({ ...answer, status: statusOf(answer) }));
      if (io.json) {
        const nodes = all.map(({ record: { name, version }, node: { id, address }, status, ms, error }) => ({
          service: name,
          version,
          node: id,
          address,
          status,
          ms: Math.round(ms * 10) / 10,
          ...(status === "ok" || error === undefined ? {} : { error: error.detail }),
        }));
        io.out(`${jsonLine(nodes)}\n`);
      } else if (records.length === 0) io.out(nothingIn(await line.registry()));
      else {
        const ids = shortIds(records);
        const rows = all.map(({ record: { name, version }, node, status, ms, error }) => [
          name,
          version,
          ids.get(node)!,
          node.address,
          status === "ok"
            ? { text: "ok", colour: "green" as const }
            : { text: error === undefined ? status : reasonOf(error), colour: "red" as const },
          millis(ms),
        ]);
        const columns = [
          { title: "SERVICE" },
          { title: "VERSION" },
          { title: "NODE" },
          { title: "ADDRESS" },
          { title: "STATUS", flexible: true },
          { title: "MS", right: true },
        ];
        io.out(table(columns, rows, { io }));
      }
      return all.every(({ status }) => status === "ok") ? 0 : 1;
    }),
});

function statusOf(answer: NodeAnswer<Health>): string {
  if (answer.error !== undefined) return isAlive(answer) ? "ok" : answer.error.status;
  const status: unknown = answer.value?.status;
  if (status === "ok" && answer.value?.deaf !== undefined) return "receives no events";
  // A node of another kind may say anything: it answers.
  return typeof status === "string" ? status : "ok";
}
