/**
 * Adds what the method has done since the last commit, and what no journal entry records, to the owner's next commit:
 * a new view, and the response to an ask.
 *
 * @module
 */

import type { KvStep } from "../../store/kv.ts";
import { encode } from "../replay/journal_entries.ts";
import type { Replay, ShownView } from "../replay/replay.ts";
import { ASK_ENTRY_TTL, askKeyOf, type StoredAsk } from "../store/asks.ts";
import type { RunRecord } from "../store/run_record.ts";
import type { RunStore } from "../store/run_store.ts";
import { firstViewPositionOf, journalEditionOf } from "../store/views.ts";

/** A part of a commit. */
export interface ViewCommit {
  /** The fields to change in the run record. */
  readonly fields: Pick<RunRecord, "view" | "answering">;
  /** The steps that write the view and the response. */
  readonly steps: readonly KvStep[];
}

/**
 * Returns what the next commit must include, or `undefined` if that is nothing. The replay must have got the whole
 * journal.
 */
export function viewCommitOf(
  runs: RunStore,
  { id, runRecord, replay }: { readonly id: string; readonly runRecord: RunRecord; readonly replay: Replay },
): ViewCommit | undefined {
  const view = currentViewOf(replay, runRecord);
  const { answering } = runRecord;
  const isChanged = view !== undefined && view.digest !== runRecord.view?.digest;
  if (!isChanged && answering === undefined) return undefined;
  const steps: KvStep[] = isChanged ? [{ key: runs.keys.of("view", id), value: view.value }] : [];
  if (answering !== undefined && view !== undefined) {
    const value = encode({ view: view.value } satisfies StoredAsk);
    steps.push({ key: askKeyOf(runs, id, answering), value, ttl: ASK_ENTRY_TTL });
  }
  const mark = isChanged &&
    { digest: view.digest, position: view.position, edition: journalEditionOf(runRecord) };
  return { fields: { answering: undefined, ...mark && { view: mark } }, steps };
}

/**
 * Returns the method's view, unless it is older than the stored one. That happens if the code does not fit the journal, or
 * lacks a `show` that the code of another node has.
 */
function currentViewOf({ view, mismatchReason }: Replay, runRecord: RunRecord): ShownView | undefined {
  return view !== undefined && mismatchReason === undefined && view.position >= firstViewPositionOf(runRecord)
    ? view
    : undefined;
}
