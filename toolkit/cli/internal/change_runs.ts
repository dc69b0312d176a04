/**
 * The interaction of `muon workflows` when it changes many runs: it counts them, asks for confirmation, shows progress
 * and prints a summary.
 *
 * @module
 */

import { countText } from "../view/count.ts";
import type { BulkAction, BulkOutcome, SelectedRun } from "../../../os/workflow/inspect/messages.ts";
import { EMPTY_BULK_OUTCOME } from "../../../os/workflow/inspect/outcomes.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { BulkChange } from "../../inspect/bulk_change.ts";
import type { Io } from "../command.ts";
import { confirmChange } from "./confirm.ts";
import { writeNote } from "./errors.ts";
import { jsonLine } from "../view/json.ts";
import { sanitize } from "../view/style.ts";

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
  bulkChange: BulkChange,
  { isConfirmed, clock }: { readonly isConfirmed: boolean; readonly clock: Clock },
): Promise<number> {
  const { action } = bulkChange;
  let lastProgressAt = clock.now();
  const reportProgress = (progressText: string): void => {
    if (clock.now() - lastProgressAt < PROGRESS_INTERVAL) return;
    lastProgressAt = clock.now();
    writeNote(io, progressText);
  };
  const selectedRuns = await bulkChange.select((runCount) =>
    reportProgress(`Searching: ${countText(runCount, "run")} so far`)
  );
  if (selectedRuns.length > 0 && !isConfirmed) {
    await confirmBulkChange(io, bulkChange, { runs: selectedRuns, now: clock.wall() });
  }
  let summary: BulkChangeSummary = {
    action,
    selected: selectedRuns.length,
    ...EMPTY_BULK_OUTCOME,
    left: selectedRuns.length,
  };
  try {
    for await (const outcome of bulkChange.apply(selectedRuns)) {
      summary = { ...summary, ...outcome };
      if (outcome.left > 0) {
        reportProgress(`${selectedRuns.length - outcome.left} of ${countText(selectedRuns.length, "run")}`);
      }
    }
  } finally {
    io.out(io.json ? `${jsonLine(summary)}\n` : summaryText(summary));
  }
  return summary.refused.length === 0 ? 0 : 1;
}

async function confirmBulkChange(
  io: Io,
  { action, noEffect: repeatsWithNewKeys, force, criteria: { olderThan } }: BulkChange,
  { runs, now }: { readonly runs: readonly SelectedRun[]; readonly now: number },
): Promise<void> {
  const begunCount = runs.filter(({ hasBegun }) => hasBegun).length;
  const effectText = action === "cancel"
    ? ` and undo their steps${
      begunCount === 0 ? "" : ` (${begunCount} ${begunCount === 1 ? "has" : "have"} begun)`
    }${force ? ", and give up the children that they cannot reach" : ""}`
    : action === "delete"
    ? " for good"
    : repeatsWithNewKeys
    ? " and repeat their calls with new keys"
    : "";
  const cutOffText = olderThan ? ` (ended by ${new Date(now - olderThan).toISOString().slice(0, 19)}Z)` : "";
  const changeDescription = `${action} ${countText(runs.length, "run")}${effectText}${cutOffText}`;
  await confirmChange(io, changeDescription);
}

function summaryText(
  {
    action,
    selected: selectedCount,
    done: doneCount,
    skipped: skippedCount,
    refused: refusalGroups,
    left: remainingCount,
  }: BulkChangeSummary,
): string {
  if (selectedCount === 0) return `There is no run to ${action} that fits the filter.\n`;
  return [
    `${ACTION_PAST_TENSE[action]} ${doneCount} of ${countText(selectedCount, "run")}`,
    ...skippedCount === 0 ? [] : [`${skippedCount} skipped: no longer what was counted`],
    ...refusalGroups.flatMap(({ reason, count: runCount, ids: runIds }) => [
      `${runCount} refused: ${reason}`,
      `  ${runIdListText(runIds, runCount)}`,
    ]),
    ...remainingCount === 0 ? [] : [`${remainingCount} left: repeat the command to go on`],
  ].map((line) => `${sanitize(line)}\n`).join("");
}

function runIdListText(runIds: readonly string[], runCount: number): string {
  return `${runIds.join(", ")}${runCount > runIds.length ? ", …" : ""}`;
}
