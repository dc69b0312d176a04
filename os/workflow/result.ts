/**
 * Waits for the end of a run, for as long as one call may last.
 *
 * @module
 */

import type { Context } from "../../runtime/model/context.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { longestWait, type RunResult } from "./client.ts";
import type { EngineParts } from "./parts.ts";
import { decode, decodeError, ERROR_ID, type Fact } from "./replay/facts.ts";
import type { RunEnd } from "./run/endings.ts";
import { Wakeup } from "./run/wakeup.ts";
import type { Head, StoredHead } from "./store/head.ts";
import { publicId } from "./store/run_id.ts";
import type { Patience, RunStore } from "./store/run_store.ts";

/** The first and the longest pause between two reads of the head, in ms. Another node may end the run. */
const POLL = { first: 50, longest: 1_000 } as const;
/** The part of a call's time that is left for the response, in ms. */
const MARGIN = 1_000;

/** The run that a caller waits for. */
export interface AwaitedRun {
  /** The id under which the run is stored. */
  readonly id: string;
  /** Whether this node works on the run, and so will probably end it. */
  readonly isHere: (stored: StoredHead) => boolean;
}

/**
 * Returns the output of a run, or its state if it has not ended in time.
 *
 * @throws {MuonError} The error of a run that has failed, `canceled`, or `not_found`.
 */
export async function resultOf(
  parts: EngineParts,
  { id, isHere }: AwaitedRun,
  ctx: Context,
): Promise<RunResult> {
  const { runs, endings, system: { clock } } = parts;
  const time = Math.min(ctx.remaining(), longestWait(clock));
  const deadline = clock.now() + time - Math.min(MARGIN, time / 5);
  const wakeup = new Wakeup();
  let endedHere: RunEnd | undefined;
  let isWarned = false;
  using _listening = endings.listen(id, (end) => {
    endedHere = end;
    wakeup.raise();
  });
  const responded = new AbortController();
  const over = AbortSignal.any([ctx.signal, ctx.stopping, responded.signal]);
  over.addEventListener("abort", wakeup.raise, { once: true });
  try {
    const isNotified = await wakeup.followInVirtualTime(
      { store: runs.store, clock },
      runs.keys.of("run", id),
      over,
    );
    for (let pause: number = POLL.first;; pause = Math.min(2 * pause, POLL.longest)) {
      const stored = await runs.existing(id, ctx);
      if (stored.head.ended !== undefined) {
        const end = await endOf(runs, stored, ctx);
        if (end !== undefined) return responseTo(id, end);
        await checkRetried(runs, stored, ctx);
        continue;
      }
      if (clock.at !== undefined && !isWarned && staysBlocked(stored.head, clock.wall())) {
        isWarned = true;
        // A test on a virtual clock seldom has a log, and would hang without a word.
        console.warn(
          `muon: result() waits for the run "${publicId(id)}", which is blocked. ${stored.head.reason}`,
        );
      }
      const untilRead = isNotified ? Infinity : isHere(stored) ? POLL.longest : pause;
      const wait = Math.max(0, Math.min(untilRead, deadline - clock.now()));
      if (!over.aborted) await wakeup.wait((raise) => clock.after(wait, raise));
      if (endedHere !== undefined) return responseTo(id, endedHere);
      if (over.aborted || clock.now() >= deadline) return unfinished(parts, stored.head);
    }
  } finally {
    responded.abort(null);
  }
}

/** Returns the error with which a run is reported that was canceled. */
export function canceledError(id: string): MuonError {
  return new MuonError("canceled", `The run "${id}" was canceled`, { id: ERROR_ID });
}

/** Reads how a run has ended. Returns `undefined` if the run has been deleted or retried since its head was read. */
export async function endOf(
  runs: RunStore,
  { id, head }: StoredHead,
  call: Patience,
): Promise<RunEnd | undefined> {
  const entry = await runs.get(runs.keys.log(id, head.lastEntry!), call);
  const end = decode<readonly Fact[] | undefined>(entry?.value)?.at(-1);
  return end?.kind === "end" && end.time === head.ended ? { state: head.state, value: end.value } : undefined;
}

function responseTo(id: string, { state, value }: RunEnd): RunResult {
  if (state === "canceled") throw canceledError(publicId(id));
  if (state === "failed") throw decodeError(value!);
  return { state, output: decode(value) };
}

/** A run that was resumed is still shown as blocked until its replay has succeeded. */
function staysBlocked({ state, owner, due = Infinity }: Head, now: number): boolean {
  return state === "blocked" && owner === undefined && due > now;
}

/** A reason may quote any error of a step, which is not for callers outside of the mesh. */
function unfinished({ workflow: { settings: { expose } } }: EngineParts, { state, reason }: Head): RunResult {
  const isHidden = expose.includes("result") || expose.includes("status");
  return state === "blocked" && !isHidden ? { state, reason: reason! } : { state };
}

/** @throws {MuonError} `not_found`, if the run has been deleted instead. Its id may be in use again. */
async function checkRetried(
  runs: RunStore,
  { id, head, revision }: StoredHead,
  call: Patience,
): Promise<void> {
  const present = await runs.head(id, call);
  if (present?.head.started === head.started && present.revision !== revision && !present.head.deleting) {
    return;
  }
  throw new MuonError("not_found", `The run "${publicId(id)}" has been deleted`, { id: ERROR_ID });
}
