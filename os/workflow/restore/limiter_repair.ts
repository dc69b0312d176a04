/**
 * Rebuilds the limiter states and queues of a workflow's limit from its run records.
 *
 * @module
 */

import { decode, encode } from "../replay/journal_entries.ts";
import type { RunRecord, StoredRunRecord } from "../store/run_record.ts";
import { idOfKey } from "../store/keys.ts";
import type { RestoredEntries } from "./entries.ts";

/** The fields of a stored limiter state that are repaired. Its other fields stay unchanged. */
type LimiterCounts = Readonly<Record<"running" | "waiting" | "last", number>>;

/** The runs whose records refer to one limiter state: how many hold a permit, and which are queued. */
interface LimiterRuns {
  running: number;
  readonly queue: { readonly id: string; readonly queued: number }[];
}

/** Rebuilds the limiter states and queues of one workflow. */
export class LimiterRepair {
  readonly #entries: RestoredEntries;
  readonly #runsByLimiter = new Map<string, LimiterRuns>();
  /**
   * The limiter states as they were before the first run record was read. Repairs depend on these revisions, so that
   * they cannot overwrite what a node writes meanwhile.
   */
  readonly #storedLimiters = new Map<
    string,
    { readonly limiter: LimiterCounts; readonly revision: number }
  >();

  constructor(entries: RestoredEntries) {
    this.#entries = entries;
  }

  /** Reads which limiter states and queues exist. */
  async read(): Promise<void> {
    const { keys } = this.#entries.runs;
    for (const { key, value, revision } of await this.#entries.all(keys.of("gate"))) {
      this.#storedLimiters.set(idOfKey(key), { limiter: decode(value), revision });
      this.#runsOfLimiter(idOfKey(key));
    }
    for await (const page of this.#entries.pages(keys.of("queue"))) {
      for (const { key } of page) this.#runsOfLimiter(key.split("/").at(-2)!);
    }
  }

  /** Counts a run as holding a permit of its limiter, or as queued there. */
  add({ id, runRecord: { gate, queued } }: Omit<StoredRunRecord, "revision">): void {
    if (gate === undefined) return;
    if (queued === undefined) this.#runsOfLimiter(gate).running++;
    else this.#runsOfLimiter(gate).queue.push({ id, queued });
  }

  /** Makes the limiter states and queues agree with the runs that were added. */
  async repair(now: number): Promise<void> {
    for (const [name, limiterRuns] of this.#runsByLimiter) await this.#repairLimiter(name, limiterRuns, now);
  }

  async #repairLimiter(name: string, limiterRuns: LimiterRuns, now: number): Promise<void> {
    const entries = this.#entries;
    const { keys } = entries.runs;
    const { limiter = { running: 0, waiting: 0, last: 0, restedAt: 0 }, revision = 0 } =
      this.#storedLimiters.get(name) ?? {};
    const limiterUnchanged = { key: keys.of("gate", name), revision };
    const updateRun = async (id: string, fields: Partial<RunRecord>): Promise<void> => {
      const storedRun = await entries.runs.getExisting(id);
      await entries.commit(
        limiterUnchanged,
        ...entries.runs.replacing(storedRun, { ...storedRun.runRecord, ...fields }),
      );
    };
    const queueEntries = new Map(
      (await entries.all(keys.under("queue", name))).map(({ key, value }) => [key, decode(value)]),
    );
    let { running } = limiterRuns;
    let waitingCount = 0;
    let position = 0;
    for (const { id, queued } of limiterRuns.queue.sort((a, b) => a.queued - b.queued)) {
      // Admit queued runs up to the stored count of running runs. Only the code knows the real limit, but it allows at
      // least that many.
      if (running < Math.max(1, limiter.running)) {
        running++;
        await updateRun(id, { state: "running", due: now, queued: undefined, reason: undefined });
        continue;
      }
      waitingCount++;
      // Make the positions unique, because a limiter that was empty for a moment assigns the same numbers again.
      position = Math.max(position + 1, queued);
      if (position !== queued) await updateRun(id, { queued: position });
      const key = keys.queue(name, position);
      if (queueEntries.get(key) !== id) await entries.commit(limiterUnchanged, { key, value: encode(id) });
      queueEntries.delete(key);
    }
    for (const key of queueEntries.keys()) await entries.commit(limiterUnchanged, { key, value: null });
    if (running === limiter.running && waitingCount === limiter.waiting && position <= limiter.last) return;
    const value = running === 0
      ? null
      : encode({ ...limiter, running, waiting: waitingCount, last: Math.max(position, limiter.last) });
    await entries.commit({ ...limiterUnchanged, value });
  }

  #runsOfLimiter(gate: string): LimiterRuns {
    if (!this.#runsByLimiter.has(gate)) this.#runsByLimiter.set(gate, { running: 0, queue: [] });
    return this.#runsByLimiter.get(gate)!;
  }
}
