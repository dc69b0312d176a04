/**
 * Exports journals as JSON and replays them, so that a test can check new code against production runs.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { checkFormat } from "../../../runtime/base/model/stored_format.ts";
import type { ExportedJournal } from "../../../runtime/server/workflows.ts";
import { fromBase64, toBase64 } from "../../../runtime/base/util/bytes.ts";
import type { ChildRun } from "../flow.ts";
import type { WorkflowSettings } from "../options.ts";
import { type JournalEntry, WORKFLOW_ERROR_ID } from "./journal_entries.ts";
import { Replay, type ReplayOptions } from "./replay.ts";

/** Returns a journal as JSON. The account and the metadata are left out: a replay does not need them. */
export function exportJournal(
  run: Omit<ExportedJournal, "format" | "facts">,
  journalEntries: readonly JournalEntry[],
): ExportedJournal {
  return {
    format: 1,
    ...run,
    facts: journalEntries.map(withoutReasonFields).map((journalEntry) => ({
      ...journalEntry.kind === "start"
        ? { kind: journalEntry.kind, time: journalEntry.time, ...journalEntry.isStrict && { isStrict: true } }
        : journalEntry,
      ..."child" in journalEntry && { child: withoutAccount(journalEntry.child!) },
      value: journalEntry.value && toBase64(journalEntry.value),
    })),
  };
}

function withoutAccount({ account: _, ...child }: ChildRun): ChildRun {
  return child;
}

function withoutReasonFields(journalEntry: JournalEntry): JournalEntry {
  if (!("reasonFields" in journalEntry)) return journalEntry;
  const { reasonFields: _, ...rest } = journalEntry;
  return rest;
}

/**
 * Replays an exported journal. Returns the names of the tasks that would come next.
 *
 * @throws {MuonError} `failed_precondition`, if this code could not continue the run.
 */
export async function replayExportedJournal(
  { format, service, workflow: member, id, version, begun, facts }: ExportedJournal,
  { settings, method, nextTurn }: Pick<ReplayOptions, "method"> & {
    readonly settings: WorkflowSettings;
    readonly nextTurn: () => Promise<void>;
  },
): Promise<readonly string[]> {
  checkFormat("the journal", String(format));
  const cannotContinueError = (reason: string): MuonError =>
    new MuonError(
      "failed_precondition",
      `This code cannot continue the run "${id}" of ${member}. ${reason}`,
      {
        id: WORKFLOW_ERROR_ID,
      },
    );
  if (version > settings.version) {
    throw cannotContinueError(`The run has version ${version}, and the code ${settings.version}`);
  }
  const runInTick = (continueMethod: () => void): Promise<void> => {
    continueMethod();
    return nextTurn();
  };
  const replay = new Replay({
    method,
    runInOwnTick: runInTick,
    workflow: { service, member, settings },
    id,
    version,
    firstClaimedAt: begun,
  });
  for (const { value, ...journalEntry } of facts) {
    await replay.apply(
      { ...journalEntry, value: value === undefined ? undefined : fromBase64(value) } as JournalEntry,
    );
  }
  if (replay.mismatchReason !== undefined) throw cannotContinueError(replay.mismatchReason);
  if (replay.undoStartEntry === undefined && replay.outcome?.as === "bug") {
    throw cannotContinueError(replay.outcome.reason);
  }
  const hasEnded = replay.undoStartEntry === undefined && replay.outcome !== undefined;
  const { problem } = replay;
  if ((replay.undoStartEntry ?? replay.outcome) === undefined && problem !== undefined) {
    throw cannotContinueError(problem);
  }
  return hasEnded ? [] : replay.tasks().map(({ name }) => name);
}
