/**
 * The interaction of `muon workflows` when it changes many runs: it counts them, asks for confirmation, shows progress
 * and prints a summary.
 *
 * @module
 */

import type { BulkAction, BulkOutcome } from "../../os/workflow/inspect/messages.ts";
import { EMPTY_BULK_OUTCOME } from "../../os/workflow/inspect/outcomes.ts";
import type { Clock } from "../../runtime/system/clock.ts";
import type { BulkChange } from "../inspect/bulk_change.ts";
import { CommandError, type Io, untilInterrupted, wrongUse } from "./command.ts";
import { writeNote } from "./errors.ts";
import { linesOf } from "./input.ts";
import { jsonLine } from "./view/json.ts";
import { sanitize } from "./view/style.ts";

/** The past tense of each action, for messages. */
export const ACTION_PAST_TENSE = {
  retry: "Retried",
  resume: "Resumed",
  cancel: "Canceled",
  delete: "Deleted",
} as const;

/** The shortest time between two progress lines, in ms. */
const PROGRESS_INTERVAL = 1_000;

/** The result of a bulk change. The command prints this object with `--json`. */
interface BulkChangeSummary extends BulkOutcome {
  readonly action: BulkAction;
  /** Number of runs that matched the filter, and whose change the user confirmed. */
  readonly selected: number;
  /** Number of runs that the command has not processed, or whose outcome is unknown. */
  readonly left: number;
}

/**
 * Changes the runs that match a filter. Returns the exit code: 1 if the change was refused for any run.
 *
 * @throws {CommandError} If the user does not confirm the change.
 */
export async function changeManyRuns(
  io: Io,
  change: BulkChange,
  { isConfirmed, clock }: { readonly isConfirmed: boolean; readonly clock: Clock },
): Promise<number> {
  const { action } = change;
  let lastProgressAt = clock.now();
  const reportProgress = (text: string): void => {
    if (clock.now() - lastProgressAt < PROGRESS_INTERVAL) return;
    lastProgressAt = clock.now();
    writeNote(io, text);
  };
  const runs = await change.select((count) => reportProgress(`Searching: ${runsText(count)} so far`));
  if (runs.length > 0 && !isConfirmed) await confirmBulkChange(io, change, runs.length);
  let summary: BulkChangeSummary = {
    action,
    selected: runs.length,
    ...EMPTY_BULK_OUTCOME,
    left: runs.length,
  };
  try {
    for await (const outcome of change.apply(runs)) {
      summary = { ...summary, ...outcome };
      if (outcome.left > 0) reportProgress(`${runs.length - outcome.left} of ${runsText(runs.length)}`);
    }
  } finally {
    io.out(io.json ? `${jsonLine(summary)}\n` : summaryText(summary));
    for (const { reason, count, ids } of io.json ? [] : summary.warned ?? []) {
      writeNote(io, `Warning for ${runsText(count)} (${idsText(ids, count)}): ${reason}`);
    }
  }
  return summary.refused.length === 0 ? 0 : 1;
}

async function confirmBulkChange(io: Io, { action, noEffect }: BulkChange, count: number): Promise<void> {
  const effectText = action === "cancel"
    ? " and undo their steps"
    : action === "delete"
    ? " for good"
    : noEffect
    ? " and repeat their calls with new keys"
    : "";
  const description = `${action} ${runsText(count)}${effectText}`;
  if (!io.terminal || io.json) {
    throw wrongUse(`This would ${description}. Nothing is changed`, "add --yes to confirm");
  }
  io.err(`This will ${description}. Go on? [y/N] `);
  const lines = linesOf(io.input());
  const { value: answer = "" } = await Promise.race([lines.next(), untilInterrupted(io)]);
  await lines.return(undefined);
  if (!/^y(?:es)?$/i.test(answer.trim())) {
    throw new CommandError("Nothing is changed", { next: "answer y, or add --yes", status: "canceled" });
  }
}

function summaryText({ action, selected, done, skipped, refused, left }: BulkChangeSummary): string {
  if (selected === 0) return `There is no run to ${action} that fits the filter.\n`;
  return [
    `${ACTION_PAST_TENSE[action]} ${done} of ${runsText(selected)}`,
    ...skipped === 0 ? [] : [`${skipped} skipped: no longer what was counted`],
    ...refused.flatMap(({ reason, count, ids }) => [
      `${count} refused: ${reason}`,
      `  ${idsText(ids, count)}`,
    ]),
    ...left === 0 ? [] : [`${left} left: repeat the command to go on`],
  ].map((line) => `${sanitize(line)}\n`).join("");
}

function idsText(ids: readonly string[], count: number): string {
  return `${ids.join(", ")}${count > ids.length ? ", …" : ""}`;
}

function runsText(count: number): string {
  return `${count} ${count === 1 ? "run" : "runs"}`;
}
