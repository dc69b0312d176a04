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
import type { StoredHead } from "./store/head.ts";

/** The first and the longest pause between two reads of the head, in ms. Another node may end the run. */
const POLL = { first: 50, longest: 1_000 } as const;
/** The part of a call's time that is left for the response, in ms. */
const MARGIN = 1_000;

/** The run that a caller waits for. */
export interface AwaitedRun {
  /** Id of the run. */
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
      if (stored.head.ended !== undefined) return responseTo(id, await endOf(parts, stored, ctx));
      const untilRead = isNotified ? Infinity : isHere(stored) ? POLL.longest : pause;
      const wait = Math.max(0, Math.min(untilRead, deadline - clock.now()));
      if (!over.aborted) await wakeup.wait((raise) => clock.after(wait, raise));
      if (endedHere !== undefined) return responseTo(id, endedHere);
      if (over.aborted || clock.now() >= deadline) return { state: stored.head.state };
    }
  } finally {
    responded.abort(null);
  }
}

function responseTo(id: string, { state, value }: RunEnd): RunResult {
  if (state === "canceled") throw new MuonError("canceled", `The run "${id}" was canceled`, { id: ERROR_ID });
  if (state === "failed") throw decodeError(value!);
  return { state, output: decode(value) };
}

async function endOf({ runs }: EngineParts, { id, head }: StoredHead, ctx: Context): Promise<RunEnd> {
  const entry = await runs.get(runs.keys.log(id, head.lastEntry!), ctx);
  const end = decode<readonly Fact[] | undefined>(entry?.value)?.at(-1);
  // Between the two reads, the run may have been deleted, and its id used again.
  if (end?.kind !== "end" || end.time !== head.ended) {
    throw new MuonError("not_found", `The run "${id}" has been deleted`, { id: ERROR_ID });
  }
  return { state: head.state, value: end.value };
}
