/**
 * Serves the operation `ask`: offers a signal to a run for as long as the call lasts, and finds out what became of it.
 *
 * The offer is an item of the run record. The owner takes it, and this handler withdraws it, each in a commit that
 * depends on that record. So only one of the two happens, and a refused ask is never taken.
 *
 * @module
 */

import type { Context } from "../../../runtime/base/model/context.ts";
import type { MuonError } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";
import { digest } from "../../responses/digest.ts";
import { decode, encode } from "../replay/journal_entries.ts";
import { Wakeup } from "../run/wakeup.ts";
import { ASK_ENTRY_TTL, askKeyOf, liveAsksOf, mayTakeSignal, type StoredAsk } from "../store/asks.ts";
import { publicId } from "../store/run_id.ts";
import type { PendingAsk, RunRecord, StoredSignal } from "../store/run_record.ts";
import { readView } from "../store/views.ts";
import { responseDeadlineOf } from "./result.ts";
import { type RunChange, type RunUpdater, tooLateError } from "./run_updates.ts";
import {
  type CheckedSignal,
  checkSameData,
  checkSignal,
  MAX_UNREAD_SIGNALS,
  type SendRequest,
  signaledRunRecord,
} from "./signals.ts";

/** The first and the longest delay between two reads of the run record, in ms. Another node may own the run. */
const POLL_DELAY = { first: 10, longest: 500 } as const;

/** What has become of an ask: the run may still take it, has taken it, or never will. */
type AskState = "pending" | "taken" | MuonError;

/**
 * Returns the encoded view of the run after its method has taken the signal, and has run to its next `await`.
 *
 * @throws {MuonError} `failed_precondition`, if the run does not wait for the signal. `deadline_exceeded`, if it has not
 *   reached a wait in time.
 */
export async function askRun(
  updater: RunUpdater,
  request: SendRequest,
  ctx: Context,
): Promise<Uint8Array | undefined> {
  const ask = new Ask(
    updater,
    { id: request.id, ...await checkSignal(updater.dependencies, request, ctx) },
    ctx,
  );
  return await ask.serve();
}

class Ask {
  readonly #updater: RunUpdater;
  readonly #request: CheckedSignal & { readonly id: string };
  readonly #ctx: Context;
  readonly #digest: string;
  /** Identifies this call among the repeats of the ask. Only the latest of them withdraws the offer. */
  readonly #caller: string;
  readonly #deadline: number;
  /** When the offer of this call expires, in ms since the epoch; `undefined` until it is stored. */
  #offeredUntil: number | undefined;

  constructor(updater: RunUpdater, request: CheckedSignal & { readonly id: string }, ctx: Context) {
    const { clock, entropy } = updater.dependencies.system;
    this.#updater = updater;
    this.#request = request;
    this.#ctx = ctx;
    this.#digest = digest("ask", ...request.identity).slice(0, 32);
    this.#caller = uuid(entropy).slice(0, 8);
    this.#deadline = responseDeadlineOf(ctx, clock);
  }

  async serve(): Promise<Uint8Array | undefined> {
    const { runs, endNotifier, system: { clock } } = this.#updater.dependencies;
    const { id } = this.#request;
    const wakeup = new Wakeup();
    using _listening = endNotifier.listenToAsks(id, wakeup.raise);
    const responded = new AbortController();
    using _responding = { [Symbol.dispose]: (): void => responded.abort(null) };
    AbortSignal.any([this.#ctx.signal, this.#ctx.stopping, responded.signal])
      .addEventListener("abort", wakeup.raise, { once: true });
    let state: AskState = "pending";
    for (let pollCount = 1;; pollCount++) {
      const interruption = this.#interruption();
      if (state === "pending") state = await this.#advance(interruption);
      if (typeof state === "object") throw state;
      if (state === "taken") {
        // Read the record again, because the method may have taken the signal since the last read.
        const storedRun = await runs.getExisting(id, this.#ctx);
        if (storedRun.runRecord.answering !== this.#digest) {
          const entry = await runs.get(askKeyOf(runs, id, this.#digest), this.#ctx);
          return decode<StoredAsk | undefined>(entry?.value)?.view ??
            await readView(runs, storedRun, this.#ctx);
        }
        if (interruption !== undefined) {
          throw this.#error(interruption, "has taken the signal, but has not gone on yet");
        }
      }
      const delay = Math.max(0, Math.min(backoff(POLL_DELAY, pollCount), this.#deadline - clock.now()));
      await wakeup.wait((raise) => clock.after(delay, raise));
    }
  }

  /** Returns why the call cannot wait any longer. After `unavailable`, the client repeats it on another node. */
  #interruption(): "unavailable" | "deadline_exceeded" | undefined {
    if (this.#ctx.stopping.aborted) return "unavailable";
    const isOver = this.#ctx.signal.aborted ||
      this.#updater.dependencies.system.clock.now() >= this.#deadline;
    return isOver ? "deadline_exceeded" : undefined;
  }

  /** Finds out what has become of the ask. Makes or withdraws the offer if that is due. */
  async #advance(interruption: MuonError["status"] | undefined): Promise<AskState> {
    const { runs, owners, system: { clock } } = this.#updater.dependencies;
    const { id, signal } = this.#request;
    let state: AskState = "pending";
    const updatedRun = await this.#updater.update(id, this.#ctx, async (runRecord, now) => {
      const offer = runRecord.asks?.find(({ digest }) => digest === this.#digest);
      const spent = offer ? undefined : await runs.get(runs.keys.under("in", id) + this.#digest, this.#ctx);
      const earlierData = offer?.data ?? decode<StoredSignal | undefined>(spent?.value)?.digest;
      if (earlierData !== undefined) checkSameData(this.#request, earlierData);
      if (spent !== undefined) return void (state = "taken");
      const isOffered = this.#offeredUntil !== undefined;
      // An offer may expire while the store is read. That is no refusal, because the run may wait for the signal by now.
      const reasonToStop = interruption ??
        (clock.wall() >= (this.#offeredUntil ?? Infinity) ? "deadline_exceeded" : undefined);
      if (!mayTakeSignal(runRecord, signal, now)) state = this.#refusalBy(runRecord);
      else if (reasonToStop !== undefined) {
        state = this.#error(reasonToStop, "has not reached a wait for the signal");
      } // The owner has dropped the offer, because the run has waited for other things meanwhile.
      else if (isOffered && offer === undefined) state = this.#refusalBy(runRecord);
      else state = "pending";
      if (state === "pending") return isOffered ? undefined : this.#offerTo(runRecord, now);
      const isTakenOver = offer?.caller !== this.#caller && mayTakeSignal(runRecord, signal, now);
      if (offer === undefined || isTakenOver) return undefined;
      return { runRecord: { ...runRecord, asks: runRecord.asks!.filter((other) => other !== offer) } };
    });
    if (updatedRun !== undefined && state === "pending") {
      this.#offeredUntil = updatedRun.runRecord.asks!.at(-1)!.until;
      void owners.notify(updatedRun);
    }
    return state;
  }

  #offerTo(runRecord: RunRecord, now: number): RunChange {
    const { runs, system: { clock } } = this.#updater.dependencies;
    const { id, signal, value, dataDigest: data } = this.#request;
    const others = liveAsksOf(runRecord, now)?.filter(({ digest }) => digest !== this.#digest) ?? [];
    if (others.length >= MAX_UNREAD_SIGNALS) {
      throw this.#error("resource_exhausted", `has ${MAX_UNREAD_SIGNALS} asks that it has not taken`);
    }
    const timeLeft = Math.ceil(this.#deadline - clock.now());
    const offer: PendingAsk = {
      signal,
      digest: this.#digest,
      time: now,
      until: now + timeLeft,
      data,
      caller: this.#caller,
    };
    const entry = encode({ value } satisfies StoredAsk);
    return {
      runRecord: { ...signaledRunRecord(runRecord, now), asks: [...others, offer] },
      steps: [{ key: askKeyOf(runs, id, this.#digest), value: entry, ttl: timeLeft + ASK_ENTRY_TTL }],
    };
  }

  #refusalBy(runRecord: RunRecord): MuonError {
    const { ended, canceled, state } = runRecord;
    const { id, signal } = this.#request;
    if (ended !== undefined || canceled || state === "undoing") {
      return tooLateError(id, runRecord, "takes no signal");
    }
    const text = `${state === "blocked" ? "is blocked, and " : ""}does not wait for the signal ${signal}`;
    return ownError("failed_precondition", `The run "${publicId(id)}" ${text}`, {
      reason: "run_not_waiting",
    });
  }

  #error(status: MuonError["status"], text: string): MuonError {
    return ownError(status, `The run "${publicId(this.#request.id)}" ${text}`);
  }
}
