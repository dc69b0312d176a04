/**
 * Deletes the runs whose retention period is over, and repeats the notices that ended runs owe their parents. Deletion uses no concurrency slots, and handles one batch at a time,
 * so live runs do not have to wait.
 *
 * @module
 */

import { captureContext, type RunInContext } from "../../../runtime/base/system/async_context.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import type { KvEntry, KvStep } from "../../store/kv.ts";
import { type EngineDependencies, isResultAwaited } from "../internal/dependencies.ts";
import { deleteRun, prepareDeletionCommit } from "../store/deletion.ts";
import {
  isMarkedAsEnded,
  owesNotice,
  releasedRunRecord,
  toDueTime,
  versionOfIndexValue,
} from "../store/run_record.ts";
import { idOfKey, timeOfDueKey } from "../store/keys.ts";
import { publicId } from "../store/run_id.ts";
import { commitEach } from "../store/shared_commits.ts";
import { dueKeyRepairSteps, type TimeRange } from "./due_runs.ts";

/** Options of {@link ExpiredRunSweeper}. */
export interface ExpiryOptions {
  /** Whether the node is executing live runs. */
  readonly isBusy: () => boolean;
  /**
   * Called with the time of a due key that the next scan must find, because the key was moved, or has turned out to
   * belong to a live run.
   */
  readonly onDue: (time: number) => void;
}

/** How many runs are deleted in one batch. */
const RUNS_PER_BATCH = 64;
/** How much longer an expired child stays in the store if its parent has not read its result yet, in ms. */
const EXTRA_RETENTION_FOR_PARENT = 3_600_000;
/** The delay before the next attempt after a failure, in ms. */
const RETRY_DELAY = 1_000;
/** After each batch, a busy node pauses for this multiple of the time that the batch took. */
const BUSY_PAUSE_FACTOR = 3;

/** Deletes the expired runs of one workflow. */
export class ExpiredRunSweeper {
  readonly #dependencies: EngineDependencies;
  readonly #options: ExpiryOptions;
  readonly #inOwnContext: RunInContext;
  /** The range of due times that has not been swept yet. */
  #pendingRange: TimeRange | undefined;
  #activeSweep: Promise<void> | undefined;

  constructor(dependencies: EngineDependencies, options: ExpiryOptions) {
    this.#dependencies = dependencies;
    this.#options = options;
    this.#inOwnContext = captureContext(dependencies.system.platform);
  }

  /** Whether runs are being deleted. */
  get isWorking(): boolean {
    return this.#activeSweep !== undefined;
  }

  /** Resolves when no runs are being deleted. */
  async idle(): Promise<void> {
    await this.#activeSweep;
  }

  /** Deletes, in the background, the ended runs that became due in a range of time. */
  sweep({ from, to }: TimeRange, stopping: AbortSignal): void {
    this.#pendingRange = {
      from: Math.min(from, this.#pendingRange?.from ?? from),
      to: Math.max(to, this.#pendingRange?.to ?? to),
    };
    this.#activeSweep ??= this.#inOwnContext(() => this.#sweepPending(stopping));
  }

  async #sweepPending(stopping: AbortSignal): Promise<void> {
    const { log, system: { clock } } = this.#dependencies;
    do {
      const range = this.#pendingRange!;
      this.#pendingRange = undefined;
      try {
        await this.#sweepRange(range, stopping);
      } catch (error) {
        if (stopping.aborted) break;
        log.warn("cannot delete expired runs now; it is tried again", { error });
        await sleep(clock, RETRY_DELAY, { signal: stopping }).catch(() => {});
        this.#options.onDue(range.from);
      }
    } while (this.#pendingRange !== undefined && !stopping.aborted);
    this.#activeSweep = undefined;
  }

  async #sweepRange({ from, to }: TimeRange, stopping: AbortSignal): Promise<void> {
    const { runs, pause, endNotifier, workflow: { settings: { version } }, system: { clock } } =
      this.#dependencies;
    const countEnded = (): number => [...endNotifier.counts.values()].reduce((sum, count) => sum + count);
    const endedBefore = countEnded();
    const beforeKey = runs.keys.due(to + 1);
    let failure: { readonly error: unknown } | undefined;
    for (let afterKey = runs.keys.due(from), sweptCount = 0; !stopping.aborted;) {
      if (await pause.check()) return this.#options.onDue(from);
      const beganAt = clock.now();
      const page = await runs.list(runs.keys.of("due"), {
        after: afterKey,
        before: beforeKey,
        limit: RUNS_PER_BATCH,
      });
      const supportedEntries = page.filter(({ value }) => versionOfIndexValue(value) <= version);
      // Continue after an error, so that one unreadable run does not prevent the deletion of the runs after it.
      const stepsOf = (entry: KvEntry): Promise<readonly KvStep[]> =>
        this.#expiryStepsOf(entry).catch((cause): KvStep[] => {
          failure = { error: new Error(`The run "${publicId(idOfKey(entry.key))}" is left`, { cause }) };
          return [];
        });
      await commitEach(runs, supportedEntries, { stepsOf, attempts: 2 });
      if (page.length < RUNS_PER_BATCH) break;
      afterKey = page.at(-1)!.key;
      sweptCount += page.length;
      // Pause for live runs only after this node has deleted more runs than it has ended meanwhile, so that deletion
      // always keeps up.
      if (this.#options.isBusy() && sweptCount > countEnded() - endedBefore) {
        await sleep(clock, BUSY_PAUSE_FACTOR * (clock.now() - beganAt), { signal: stopping });
      }
    }
    if (failure !== undefined) throw failure.error;
  }

  /** Returns the steps that delete the run of a due key, or that extend its retention. */
  async #expiryStepsOf(entry: KvEntry): Promise<readonly KvStep[]> {
    const { runs, parents, workflow: { settings: { retention } }, system: { clock } } = this.#dependencies;
    const storedRun = await runs.read(idOfKey(entry.key));
    if (storedRun?.runRecord.ended === undefined || storedRun.runRecord.due !== timeOfDueKey(entry.key)) {
      // Leave the key of a live run to the scan for due runs. But repair a key that is marked as ended here, because
      // that scan skips it.
      if (!isMarkedAsEnded(entry.value) && storedRun?.runRecord.ended === undefined) return [];
      if ((await runs.get(entry.key))?.revision !== entry.revision) return [];
      await runs.commit(dueKeyRepairSteps(runs, entry, storedRun));
      this.#options.onDue(storedRun?.runRecord.due ?? Infinity);
      return [];
    }
    const { runRecord } = storedRun;
    if (owesNotice(runRecord)) {
      const nextRecord = await parents.recordAfterNotice(runRecord);
      this.#options.onDue(nextRecord.due ?? Infinity);
      return runs.replacing(storedRun, nextRecord);
    }
    // Compute the expiry again, because the retention may have been raised since the run ended.
    let retainUntil = runRecord.deleting ? -Infinity : runRecord.ended! + retention;
    if (
      !runRecord.deleting && retainUntil <= clock.wall() &&
      await isResultAwaited(this.#dependencies, runRecord)
    ) {
      retainUntil = clock.wall() + EXTRA_RETENTION_FOR_PARENT;
    }
    if (retainUntil > clock.wall()) {
      this.#options.onDue(retainUntil);
      return runs.replacing(storedRun, { ...runRecord, due: toDueTime(retainUntil) });
    }
    const releasedRun = runRecord.deleting
      ? storedRun
      : { ...storedRun, runRecord: releasedRunRecord(runRecord) };
    const deletion = await prepareDeletionCommit(runs, releasedRun);
    if (deletion.runRecord === undefined) return deletion.steps;
    await deleteRun(runs, releasedRun);
    return [];
  }
}
