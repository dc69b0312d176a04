/**
 * Waits for the end of a run, for as long as one call may last.
 *
 * @module
 */

import type { Context } from "../../../runtime/base/model/context.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";
import { maxResultWait, type RunResult } from "../client.ts";
import type { EngineDependencies } from "./dependencies.ts";
import { decode, decodeError, type JournalEntry, WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import type { RunEnd } from "../run/run_end_notifier.ts";
import { Wakeup } from "../run/wakeup.ts";
import type { RunRecord, StoredRunRecord } from "../store/run_record.ts";
import { publicId } from "../store/run_id.ts";
import type { RunStore, WorkflowStoreCall } from "../store/run_store.ts";

/**
 * The first and the longest delay between two polls of the run record, in ms. Polling is needed because another node
 * may end the run.
 */
const POLL_DELAY = { first: 50, longest: 1_000 } as const;
/** How much of a call's time is reserved for sending the response, in ms. */
const RESPONSE_MARGIN = 1_000;

/** The run that a caller waits for. */
export interface AwaitedRun {
  /** The id under which the run is stored. */
  readonly id: string;
  /** Whether this node is executing the run, and so will probably be the node that ends it. */
  readonly isOnThisNode: (storedRun: StoredRunRecord) => boolean;
}

/**
 * Returns the output of a run, or its state if it has not ended in time.
 *
 * @throws {MuonError} The error of a run that has failed, `canceled`, or `not_found`.
 */
export async function waitForRunResult(
  dependencies: EngineDependencies,
  { id, isOnThisNode }: AwaitedRun,
  ctx: Context,
): Promise<RunResult> {
  const { runs, endNotifier, system: { clock } } = dependencies;
  const deadline = responseDeadlineOf(ctx, clock);
  const wakeup = new Wakeup();
  let endedHere: RunEnd | undefined;
  let hasWarned = false;
  using _listening = endNotifier.listen(id, (runEnd) => {
    endedHere = runEnd;
    wakeup.raise();
  });
  const responseController = new AbortController();
  const waitSignal = AbortSignal.any([ctx.signal, ctx.stopping, responseController.signal]);
  waitSignal.addEventListener("abort", wakeup.raise, { once: true });
  try {
    const isNotified = await wakeup.followInVirtualTime(
      { store: runs.store, clock },
      runs.keys.of("run", id),
      waitSignal,
    );
    for (let pollCount = 1;; pollCount++) {
      const storedRun = await runs.getExisting(id, ctx);
      if (storedRun.runRecord.ended !== undefined) {
        const runEnd = await readRunEnd(runs, storedRun, ctx);
        if (runEnd !== undefined) return responseTo(id, runEnd);
        await checkRetried(runs, storedRun, ctx);
        continue;
      }
      if (clock.at !== undefined && !hasWarned && staysBlocked(storedRun.runRecord, clock.wall())) {
        hasWarned = true;
        // Warn on the console, because a test on a virtual clock seldom has a log, and would otherwise hang without any
        // message.
        console.warn(
          `muon: result() waits for the run "${
            publicId(id)
          }", which is blocked. ${storedRun.runRecord.reason}`,
        );
      }
      const pollDelay = isOnThisNode(storedRun) ? POLL_DELAY.longest : backoff(POLL_DELAY, pollCount);
      const nextReadDelay = isNotified ? Infinity : pollDelay;
      const waitMs = Math.max(0, Math.min(nextReadDelay, deadline - clock.now()));
      if (!waitSignal.aborted) await wakeup.wait((raise) => clock.after(waitMs, raise));
      if (endedHere !== undefined) return responseTo(id, endedHere);
      if (waitSignal.aborted || clock.now() >= deadline) {
        return unfinishedResultOf(dependencies, storedRun.runRecord);
      }
    }
  } finally {
    responseController.abort(null);
  }
}

/** Returns until when a call may wait for a run, on the monotonic clock. That leaves time to send the response. */
export function responseDeadlineOf(ctx: Context, clock: Clock): number {
  const maxWait = Math.min(ctx.remaining(), maxResultWait(clock));
  return clock.now() + maxWait - Math.min(RESPONSE_MARGIN, maxWait / 5);
}

/** Returns the error that reports a canceled run. */
export function canceledError(id: string): MuonError {
  return new MuonError("canceled", `The run "${id}" was canceled`, { id: WORKFLOW_ERROR_ID });
}

/** Reads how a run has ended. Returns `undefined` if the run has been deleted or retried since its run record was read. */
export async function readRunEnd(
  runs: RunStore,
  { id, runRecord }: StoredRunRecord,
  call: WorkflowStoreCall,
): Promise<RunEnd | undefined> {
  const entry = await runs.get(runs.keys.log(id, runRecord.lastEntry!), call);
  const lastJournalEntry = decode<readonly JournalEntry[] | undefined>(entry?.value)?.at(-1);
  return lastJournalEntry?.kind === "end" && lastJournalEntry.time === runRecord.ended
    ? { state: runRecord.state, value: lastJournalEntry.value }
    : undefined;
}

function responseTo(id: string, { state, value }: RunEnd): RunResult {
  if (state === "canceled") throw canceledError(publicId(id));
  if (state === "failed") throw decodeError(value!);
  return { state, output: decode(value) };
}

/**
 * Whether a run is blocked, and is neither due nor claimed. The state alone is not enough: a resumed run still shows as
 * blocked until its replay has succeeded.
 */
function staysBlocked({ state, owner, due = Infinity }: RunRecord, now: number): boolean {
  return state === "blocked" && owner === undefined && due > now;
}

/**
 * Returns the response for a run that has not ended. The reason is left out if `result` or `status` is exposed, because
 * it may quote any error of a step, which callers outside the mesh must not see.
 */
function unfinishedResultOf(
  { workflow: { settings: { expose } } }: EngineDependencies,
  { state, reason }: RunRecord,
): RunResult {
  const isHidden = expose.includes("result") || expose.includes("status");
  return state === "blocked" && !isHidden ? { state, reason: reason! } : { state };
}

/** @throws {MuonError} `not_found`, if the run has been deleted rather than retried. Its id may be in use again. */
export async function checkRetried(
  runs: RunStore,
  { id, runRecord, revision }: StoredRunRecord,
  call: WorkflowStoreCall,
): Promise<void> {
  const currentRun = await runs.read(id, call);
  if (
    currentRun?.runRecord.started === runRecord.started && currentRun.revision !== revision &&
    !currentRun.runRecord.deleting
  ) {
    return;
  }
  throw new MuonError("not_found", `The run "${publicId(id)}" has been deleted`, { id: WORKFLOW_ERROR_ID });
}
