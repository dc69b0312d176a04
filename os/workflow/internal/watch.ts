/**
 * Streams the state, the progress, the view and the end of a run. Each item is complete, so a reader that connects again needs no
 * id, and any node can serve it.
 *
 * @module
 */

import type { Context } from "../../../runtime/base/model/context.ts";
import { endlessStreamStoppedError } from "../../../runtime/base/model/endless.ts";
import { errorForOutside } from "../../../runtime/base/model/outside_error.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";
import { isUnavailable } from "../../store/kv.ts";
import { isRetryable } from "../../store/retries.ts";
import type { EngineDependencies } from "./dependencies.ts";
import type { RunUpdate } from "../flow.ts";
import { decode, decodeError } from "../replay/journal_entries.ts";
import { checkRetried, readRunEnd } from "./result.ts";
import { Wakeup } from "../run/wakeup.ts";
import { isQueued, progressFieldOf } from "../store/run_record.ts";
import { readView, viewDigestOf } from "../store/views.ts";

/**
 * The delay between two reads of the run record, in ms. It begins at `first` after each change, and grows to `longest`.
 * Polling is needed because any node may execute the run.
 */
const POLL_DELAY = { first: 250, longest: 1_000 } as const;

/**
 * Yields the current state of a run, and then each change, up to the run's end.
 *
 * @throws {MuonError} `not_found`, if the run does not exist, or is deleted.
 */
export async function* watchRun(
  dependencies: EngineDependencies,
  id: string,
  ctx: Context,
): AsyncGenerator<RunUpdate, void> {
  const { runs, endNotifier, system: { clock } } = dependencies;
  const wakeup = new Wakeup();
  using _listening = endNotifier.listen(id, wakeup.raise);
  ctx.signal.addEventListener("abort", wakeup.raise, { once: true });
  const finished = new AbortController();
  using _following = { [Symbol.dispose]: (): void => finished.abort(null) };
  const isNotified = await wakeup.followInVirtualTime(
    { store: runs.store, clock },
    runs.keys.of("run", id),
    finished.signal,
  );
  let lastJson: string | undefined;
  const view: KnownView = {};
  for (let pollCount = 1; !ctx.signal.aborted; pollCount++) {
    const update = await readUpdate(dependencies, { id, view }, ctx).catch((error): undefined => {
      if (lastJson === undefined || !isUnavailable(error)) throw error;
      // Make the reader connect again if only a new request can succeed, as at a Worker's limit of subrequests.
      if (!isRetryable(error)) throw endlessStreamStoppedError();
    });
    if (update?.ended !== undefined) return yield withView(update, view);
    const json = JSON.stringify([update, view.digest]);
    if (update !== undefined && json !== lastJson) {
      lastJson = json;
      pollCount = 1;
      yield withView(update, view);
    }
    const pollDelay = backoff(POLL_DELAY, pollCount);
    await wakeup.wait((raise) => isNotified && update ? undefined : clock.after(pollDelay, raise));
  }
}

/** The view that a stream has last read. */
interface KnownView {
  digest?: string | undefined;
  value?: Uint8Array | undefined;
}

function withView(update: RunUpdate, { value }: KnownView): RunUpdate {
  return value === undefined ? update : { ...update, view: decode(value) };
}

/** Reads an item without its view. The view is read into `view`, and only if it has changed, because it may be large. */
async function readUpdate(
  dependencies: EngineDependencies,
  { id, view }: { readonly id: string; readonly view: KnownView },
  ctx: Context,
): Promise<RunUpdate> {
  const { runs, workflow: { service }, system: { clock } } = dependencies;
  // Leave out the call's span, or a long stream would add a span to its trace for each poll.
  const call = { service, values: ctx.values, remaining: (): number => ctx.remaining() };
  const storedRun = await runs.getExisting(id, call);
  const { runRecord } = storedRun;
  if (runRecord.view?.digest !== view.digest) {
    view.value = await readView(runs, storedRun, call);
    view.digest = view.value && viewDigestOf(view.value);
  }
  const { state, ended } = runRecord;
  const update = { state, ...progressFieldOf(runRecord) };
  if (ended === undefined) return isQueued(runRecord, clock.wall()) ? { ...update, queued: true } : update;
  const runEnd = await readRunEnd(runs, storedRun, call);
  if (runEnd === undefined) {
    await checkRetried(runs, storedRun, call);
    return await readUpdate(dependencies, { id, view }, ctx);
  }
  if (state === "done") return { ...update, ended, output: decode(runEnd.value) };
  if (state === "canceled") return { ...update, ended };
  // Hide what a site hides in the error of `result`, because no site inspects the items of a stream.
  const { status, detail } = errorForOutside(decodeError(runEnd.value!), service, { isReply: true });
  return { ...update, ended, error: { status, detail } };
}
