/**
 * Workflows and their runs as text.
 *
 * @module
 */

import type { OpenTask, RunState } from "../../../os/workflow/flow.ts";
import {
  MOST_COUNTED,
  type RunDetails,
  type RunPage,
  type TimedTask,
} from "../../../os/workflow/inspect/messages.ts";
import type { WorkflowOverview } from "../../inspect/workflows.ts";
import type { Io } from "../command.ts";
import { ago } from "./duration.ts";
import { clean, styleOf } from "./style.ts";
import { type Cell, table } from "./table.ts";

/** Columns of the time line. */
const BAR = 20;

/** Writes a count of runs, which may have ended at its limit. */
export function countText(count: number): string {
  return count < MOST_COUNTED ? String(count) : `${MOST_COUNTED}+`;
}

/** Returns the table of workflows. */
export function overviewText(workflows: readonly WorkflowOverview[], io: Io): string {
  if (workflows.length === 0) return "No workflow is found.\n";
  const numbers = ["VERSION", "BLOCKED", "OLDEST DUE"].map((title) => ({ title, right: true }));
  const rows = workflows.map(({ service, workflow, version, blocked = 0, overdue, newer, error }): Cell[] =>
    error !== undefined ? [service, workflow, "?", "?", "?", { text: error, colour: "red" }] : [
      service,
      workflow,
      String(version),
      blocked === 0 ? "0" : { text: countText(blocked), colour: "red" },
      overdue ? lengthText(overdue) : "–",
      newer ? { text: `${countText(newer)} of a higher version`, colour: "yellow" } : "",
    ]
  );
  return table([{ title: "SERVICE" }, { title: "WORKFLOW" }, ...numbers, { title: "" }], rows, { io });
}

/** Returns the table of some runs. */
export function runsText({ runs, next }: RunPage, io: Io): string {
  const more = next === undefined ? "" : `To go on, add:  --after=${shellWord(clean(next))}\n`;
  if (runs.length === 0) return `No run is found${next === undefined ? "" : " so far"}.\n${more}`;
  const columns = [{ title: "ID" }, { title: "STATE" }, { title: "STARTED" }, {
    title: "DETAILS",
    flexible: true,
  }];
  const rows = runs.map(({ id, state, started, reason, open }) => [
    id,
    stateCell(state),
    dateText(started),
    reason ?? open.map((task) => `${task.type} ${task.name} ${awaitedText(task)}`.trim()).join("; "),
  ]);
  return table(columns, rows, { io }) + more;
}

/** Returns one run with its time line. */
export function runText(run: RunDetails, io: Io): string {
  const { bold, dim } = styleOf(io);
  const { id, state, version, started, ended, reason, unread, trace, tasks, omitted, canceled, due } = run;
  const facts = Object.entries({
    reason,
    started: `${dateText(started)}, with version ${version}`,
    ended: ended && `${dateText(ended)}, after ${lengthText(ended - started)}`,
    kept: ended && due && `until ${dateText(due)}`,
    "next try": state === "blocked" && (due === undefined ? "when it is resumed" : dateText(due)),
    begins: state === "waiting" && tasks.length === 0 && due && dateText(due),
    unread: unread.join(", "),
    trace: trace && `muon trace ${trace}`,
  }).flatMap(([name, text]) => text ? `${dim(name.padEnd(10))}${clean(text)}\n` : []);
  const head = `${bold(clean(id))}  ${clean(state)}${canceled && ended === undefined ? ", canceled" : ""}\n${
    facts.join("")
  }`;
  if (tasks.length === 0) return head;
  const columns = [{ title: "TASK" }, { title: "AT", right: true }, { title: "TOOK", right: true }, {
    title: "TIME LINE",
  }, { title: "RESULT" }];
  const rows = tasks.map((task): Cell[] => [
    `${task.type} ${task.name}`,
    `+${lengthText(task.began - started)}`,
    lengthText((task.ended ?? run.now) - task.began),
    barOf(task, run),
    task.outcome === "failed" ? { text: resultText(task), colour: "red" } : resultText(task),
  ]);
  const note = omitted === 0
    ? ""
    : `The latest ${tasks.length} of ${tasks.length + omitted}; muon workflows export has all.\n`;
  return `${head}\n${table(columns, rows, { io })}${note}`;
}

/** The time that has passed is solid, and the time that a task may still wait is shaded. */
function barOf({ began, ended, until }: TimedTask, { tasks, now }: RunDetails): string {
  const first = tasks[0]!.began;
  const last = Math.max(first + 1, ...tasks.map((task) => task.ended ?? Math.max(now, task.until ?? 0)));
  const columnOf = (time: number): number => Math.round((time - first) / (last - first) * BAR);
  return `${" ".repeat(Math.min(BAR - 1, columnOf(began)))}█`.padEnd(columnOf(ended ?? now), "█")
    .padEnd(columnOf(until ?? first), "░");
}

function resultText(task: TimedTask): string {
  const { outcome, signal, failures, reason } = task;
  const awaited = awaitedText(task);
  const present = awaited === "" ? "open" : `waits ${awaited}`;
  const result = outcome === "open" ? present : signal === undefined ? outcome : `got ${signal}`;
  return failures === 0 ? result : `${result}; error in attempt ${failures}: ${reason}`;
}

function awaitedText({ signals, until }: OpenTask): string {
  return [signals && `for ${signals.join(" or ")}`, until && `until ${dateText(until)}`].filter(Boolean).join(
    " ",
  );
}

function stateCell(state: RunState): Cell {
  return state === "blocked" || state === "failed" ? { text: state, colour: "red" } : state;
}

/** A sleep may end beyond the range of dates. */
function dateText(time: number): string {
  return new Date(time).toJSON()?.replace(/\.\d+Z$/, "Z") ?? "a time that never comes";
}

function lengthText(ms: number): string {
  return ms < 1_000 ? `${Math.max(0, ms)}ms` : ago(ms / 1_000);
}

/** Users choose the ids, and an operator pastes this into a shell. */
function shellWord(text: string): string {
  return /^[\w./:@-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
