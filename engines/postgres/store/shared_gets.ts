/**
 * Batches the reads of single keys that callers request in the same tick of the event loop into one statement. Most of
 * the cost of a small read, for the server and for this process, is the statement itself.
 *
 * @module
 */

import { bucketOf, isUnavailable, type KvEntry, type KvOptions, markExpiring } from "../../../os/store/kv.ts";
import type { Platform } from "../../../runtime/base/system/platform.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import type { PostgresStoreClient } from "./schema.ts";
import { IS_ALIVE_SQL } from "./sql.ts";
import { entryOf, type Row } from "./watch.ts";

/**
 * The limits of a batched statement: the number of keys, and the size of each value in bytes. A larger value is read
 * separately, because it would delay the other reads.
 */
const BATCH_LIMITS = { keys: 64, bytes: 16_384 } as const;
/** Reads several keys. `OFFSET 0` keeps the planner from reversing the order of the join. */
const GET_MANY_SQL =
  `SELECT at::int, CASE WHEN octet_length(value) <= ${BATCH_LIMITS.bytes} THEN value END AS value, revision, expiring
  FROM json_array_elements_text($1::text::json) WITH ORDINALITY AS wanted(key, at),
  LATERAL (SELECT value, revision, expires IS NOT NULL AS expiring FROM muon_kv WHERE ${IS_ALIVE_SQL} AND key = wanted.key OFFSET 0) found`;

/** Reads one key with a statement of its own. */
type GetAlone = (key: string, options: KvOptions | undefined) => Promise<KvEntry | undefined>;

interface PendingGet {
  readonly key: string;
  readonly options: KvOptions | undefined;
  readonly resolve: (entry: KvEntry | undefined | Promise<KvEntry | undefined>) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Batches the reads of single keys in one store. A read never joins a statement that was already sent, because it might
 * then miss a completed write.
 */
export class SharedGets {
  readonly #client: PostgresStoreClient;
  readonly #platform: Pick<Platform, "endOfTurn">;
  readonly #getWithoutBatching: GetAlone;
  /**
   * The buckets whose last value was too large for a batch. Their keys are read separately from the start, which saves
   * a second round trip.
   */
  readonly #bucketsWithLargeValues = new Set<string>();
  #waitingGets: PendingGet[] = [];
  /** The number of reads that are in progress. */
  #runningReadCount = 0;

  constructor(client: PostgresStoreClient, platform: Pick<Platform, "endOfTurn">, getAlone: GetAlone) {
    this.#client = client;
    this.#platform = platform;
    this.#getWithoutBatching = getAlone;
  }

  /** Implements `Kv.get`. If no other read is in progress, the read is sent at once, without waiting for a batch. */
  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    const shouldSkipBatch = this.#runningReadCount++ === 0 || this.#bucketsWithLargeValues.has(bucketOf(key));
    try {
      const entry =
        await (shouldSkipBatch ? this.#getWithoutBatching(key, options) : this.#getInBatch(key, options));
      if (entry !== undefined && entry.value.length > BATCH_LIMITS.bytes) {
        this.#bucketsWithLargeValues.add(bucketOf(key));
      } else if (entry !== undefined && this.#bucketsWithLargeValues.size > 0) {
        this.#bucketsWithLargeValues.delete(bucketOf(key));
      }
      return entry;
    } finally {
      this.#runningReadCount--;
    }
  }

  #getInBatch(key: string, options: KvOptions | undefined): Promise<KvEntry | undefined> {
    const entryPromise = new Promise<KvEntry | undefined>((resolve, reject) => {
      if (this.#waitingGets.push({ key, options, resolve, reject }) === 1) {
        this.#platform.endOfTurn(this.#sendWaitingGets);
      }
    });
    return untilAborted(entryPromise, options?.signal);
  }

  readonly #sendWaitingGets = (): void => {
    const waitingGets = this.#waitingGets;
    this.#waitingGets = [];
    for (let batchStart = 0; batchStart < waitingGets.length; batchStart += BATCH_LIMITS.keys) {
      void this.#sendGets(waitingGets.slice(batchStart, batchStart + BATCH_LIMITS.keys));
    }
  };

  async #sendGets(gets: readonly PendingGet[]): Promise<void> {
    const readSeparately = ({ key, options, resolve }: PendingGet): void =>
      resolve(this.#getWithoutBatching(key, options));
    if (gets.length === 1) return readSeparately(gets[0]!);
    const keys = JSON.stringify(gets.map(({ key }) => key));
    const reportProgress = (): void => gets.forEach(({ options }) => options?.progressed?.());
    try {
      const rows = await this.#client.run(
        (session) =>
          session.prepared<Omit<Row, "key"> & { readonly at: number }>(GET_MANY_SQL, [keys], {
            lookups: gets.length,
          }),
        { progressed: reportProgress },
      );
      for (const { at: keyNumber, value, revision, expiring } of rows) {
        const get = gets[keyNumber - 1]!;
        if (value === null) readSeparately(get);
        else {get.resolve(
            markExpiring(entryOf({ key: get.key, value, revision }), get.options?.withExpiry && expiring),
          );}
      }
      // Resolve the remaining reads with `undefined`: their keys have no entry.
      for (const { resolve } of gets) resolve(undefined);
    } catch (error) {
      // Retry each read separately, so that a key that the server refuses does not fail the other reads.
      for (const get of gets) isUnavailable(error) ? get.reject(error) : readSeparately(get);
    }
  }
}
