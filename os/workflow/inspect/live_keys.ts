/**
 * Finds the keys of live runs (runs that have not ended) in the due index. The keys of ended runs, which are due for
 * their deletion, lie between them.
 *
 * @module
 */

import type { KvEntry } from "../../store/kv.ts";
import { findUnmarkedEndedRuns } from "../run/due_runs.ts";
import { isMarkedAsEnded } from "../store/run_record.ts";
import type { RunStore } from "../store/run_store.ts";

/** The maximum number of index keys, and of run records, that are read at a time. */
const READ_BATCH_SIZE = { keys: 1_000, runRecords: 100 } as const;

/** Options of {@link liveDueKeys}. */
export interface LiveKeysOptions {
  /** Only runs that became due before this time are returned. */
  readonly before: number;
  /** The maximum number of keys to return. */
  readonly limit: number;
  /**
   * The maximum number of run records to read. Further runs count as live unless their index entries mark them as
   * ended. @default {Infinity}
   */
  readonly maxRecordReads?: number;
  /** Passed on as the store's option `poll`. */
  readonly poll?: boolean;
}

/** Returns the keys of the live runs that have been due for longest. */
export async function liveDueKeys(
  runs: RunStore,
  { before, limit, maxRecordReads: mostRead = Infinity, poll }: LiveKeysOptions,
): Promise<KvEntry[]> {
  const { keys } = runs;
  const liveKeys: KvEntry[] = [];
  let afterKey: string | undefined;
  for (
    let pageSize = Math.min(limit, READ_BATCH_SIZE.keys), readCount = 0;;
    pageSize = Math.min(4 * pageSize, READ_BATCH_SIZE.keys)
  ) {
    const page = await runs.list(keys.of("due"), {
      after: afterKey,
      before: keys.due(before),
      limit: pageSize,
      poll,
    });
    const possiblyLive = page.filter(({ value }) => !isMarkedAsEnded(value));
    for (
      let offset = 0;
      offset < possiblyLive.length && liveKeys.length < limit;
      offset += READ_BATCH_SIZE.runRecords
    ) {
      const batch = possiblyLive.slice(offset, offset + READ_BATCH_SIZE.runRecords);
      const endedEntries = await findUnmarkedEndedRuns(
        runs,
        batch.slice(0, Math.max(0, mostRead - readCount)),
      );
      readCount += batch.length;
      liveKeys.push(...batch.filter((entry) => !endedEntries.has(entry)));
    }
    if (liveKeys.length >= limit || page.length < pageSize) return liveKeys.slice(0, limit);
    afterKey = page.at(-1)!.key;
  }
}
