/**
 * Deletes the runs whose retention is over. It takes no slots, and works on one batch at a time, so live runs do not wait.
 *
 * @module
 */

import { captureContext, type RunInContext } from "../../../runtime/system/async_context.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import type { KvEntry, KvStep } from "../../store/kv.ts";
import type { EngineParts } from "../parts.ts";
import { deleteRun, deleting } from "../store/deletion.ts";
import { dueAt, saysEnded, versionIn } from "../store/head.ts";
import { idOf, timeOf } from "../store/keys.ts";
import { isAwaited } from "../store/notices.ts";
import { publicId } from "../store/run_id.ts";
import { commitEach } from "../store/shared_commits.ts";
import { mendingDueKey, type Span } from "./due_runs.ts";

/** Options of {@link Expiry}. */
export interface ExpiryOptions {
  /** Whether the node works on live runs. */
  readonly isBusy: () => boolean;
  /** Called with the time of a key that a look must find: it was moved, or has turned out to be that of a live run. */
  readonly onDue: (time: number) => void;
}

/** How many runs a batch has. */
const BATCH = 64;
/** How much longer a child is kept whose parent has not read its result yet, in ms. */
const KEPT_FOR_PARENT = 3_600_000;
/** The pause after a failure, in ms. */
const PAUSE = 1_000;
/** How many times as long as a batch has taken a busy node pauses after it. */
const YIELD = 3;

/** The expired runs of one workflow. */
export class Expiry {
  readonly #parts: EngineParts;
  readonly #options: ExpiryOptions;
  readonly #inOwnContext: RunInContext;
  /** The due times that are still to be swept. */
  #left: Span | undefined;
  #working: Promise<void> | undefined;

  constructor(parts: EngineParts, options: ExpiryOptions) {
    this.#parts = parts;
    this.#options = options;
    this.#inOwnContext = captureContext(parts.system.platform);
  }

  /** Whether runs are being deleted. */
  get isWorking(): boolean {
    return this.#working !== undefined;
  }

  /** Resolves when no runs are being deleted. */
  async idle(): Promise<void> {
    await this.#working;
  }

  /** Deletes, in the background, the ended runs that became due in a span of time. */
  sweep({ from, to }: Span, stopping: AbortSignal): void {
    this.#left = { from: Math.min(from, this.#left?.from ?? from), to: Math.max(to, this.#left?.to ?? to) };
    this.#working ??= this.#inOwnContext(() => this.#work(stopping));
  }

  async #work(stopping: AbortSignal): Promise<void> {
    const { log, system: { clock } } = this.#parts;
    do {
      const span = this.#left!;
      this.#left = undefined;
      try {
        await this.#sweep(span, stopping);
      } catch (error) {
        if (stopping.aborted) break;
        log.warn("cannot delete expired runs now; it is tried again", { error });
        await sleep(clock, PAUSE, { signal: stopping }).catch(() => {});
        this.#options.onDue(span.from);
      }
    } while (this.#left !== undefined && !stopping.aborted);
    this.#working = undefined;
  }

  async #sweep({ from, to }: Span, stopping: AbortSignal): Promise<void> {
    const { runs, endings, workflow: { settings: { version } }, system: { clock } } = this.#parts;
    const countEnded = (): number => [...endings.counts.values()].reduce((sum, count) => sum + count);
    const endedBefore = countEnded();
    const before = runs.keys.due(to + 1);
    let failure: { readonly error: unknown } | undefined;
    for (let after = runs.keys.due(from), swept = 0; !stopping.aborted;) {
      const began = clock.now();
      const page = await runs.list(runs.keys.of("due"), { after, before, limit: BATCH });
      const own = page.filter(({ value }) => versionIn(value) <= version);
      // A run that cannot be read must not keep the runs behind it.
      const stepsOf = (entry: KvEntry): Promise<readonly KvStep[]> =>
        this.#expiring(entry).catch((cause): KvStep[] => {
          failure = { error: new Error(`The run "${publicId(idOf(entry.key))}" is left`, { cause }) };
          return [];
        });
      await commitEach(runs, own, { stepsOf, attempts: 2 });
      if (page.length < BATCH) break;
      after = page.at(-1)!.key;
      swept += page.length;
      // A node that deletes as many runs as it ends keeps up, so only the rest gives way to live runs.
      if (this.#options.isBusy() && swept > countEnded() - endedBefore) {
        await sleep(clock, YIELD * (clock.now() - began), { signal: stopping });
      }
    }
    if (failure !== undefined) throw failure.error;
  }

  /** Returns the steps that delete the run of a due key, or that keep it for longer. */
  async #expiring(entry: KvEntry): Promise<readonly KvStep[]> {
    const { runs, workflow: { settings: { retention } }, system: { clock } } = this.#parts;
    const stored = await runs.head(idOf(entry.key));
    if (stored?.head.ended === undefined || stored.head.due !== timeOf(entry.key)) {
      // A look passes over a key that says that its run has ended, so no slot would mend it.
      if (!saysEnded(entry.value) && stored?.head.ended === undefined) return [];
      if ((await runs.get(entry.key))?.revision !== entry.revision) return [];
      await runs.commit(mendingDueKey(runs, entry, stored));
      this.#options.onDue(stored?.head.due ?? Infinity);
      return [];
    }
    const { head } = stored;
    // The retention may have been raised since the run has ended.
    let keptUntil = head.deleting ? -Infinity : head.ended! + retention;
    if (!head.deleting && keptUntil <= clock.wall() && await isAwaited(runs, head)) {
      keptUntil = clock.wall() + KEPT_FOR_PARENT;
    }
    if (keptUntil > clock.wall()) {
      this.#options.onDue(keptUntil);
      return runs.replacing(stored, { ...head, due: dueAt(keptUntil) });
    }
    const deletion = await deleting(runs, stored);
    if (deletion.head === undefined) return deletion.steps;
    await deleteRun(runs, stored);
    return [];
  }
}
