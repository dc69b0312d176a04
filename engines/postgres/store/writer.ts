/**
 * The writes of the `postgres` store.
 *
 * @module
 */

import { LOCKS_BUCKET } from "../../../os/store/fence.ts";
import { bucketOf, isAborted, isUnavailable, type KvOptions, type KvStep } from "../../../os/store/kv.ts";
import { valueBytesOf } from "../../../os/store/search.ts";
import { isTransientKey } from "../../../os/store/driver.ts";
import { type Clock, type Timer, waitAtMost } from "../../../runtime/base/system/clock.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { toBase64 } from "../../../runtime/base/util/bytes.ts";
import type { PostgresSession } from "../client/postgres.ts";
import type { PostgresStoreClient, StoreTables } from "./schema.ts";
import { NOTIFY_CHANNEL, WRITE_ONE_SQL } from "./sql.ts";
import { SweepSchedule } from "./sweeps.ts";

/**
 * The limits for the commits that share a transaction: their number, and the total size of their keys and values in
 * bytes.
 */
const BATCH_LIMITS = { commits: 256, size: 2 ** 20 } as const;
/** The minimum time between two announcements of changes, in ms. A change of a lock is announced at once. */
const ANNOUNCE_INTERVAL = 50;
const CALL_APPLY_SQL = "SELECT muon_kv_apply($1::text::jsonb, $2::float8) AS revision";
const CALL_WRITE_SQL = "SELECT muon_kv_write($1::text::jsonb) AS revision";
const NOTIFY_SQL =
  `SELECT pg_notify('${NOTIFY_CHANNEL}', left(bucket, 256)) FROM jsonb_array_elements_text($1::text::jsonb) bucket`;
/**
 * Removes the rows of deleted entries at once. It skips locked rows, so it cannot deadlock with a commit. It is not
 * prepared, because the table may be small at first.
 */
const REMOVE_DELETED_SQL = `DELETE FROM muon_kv WHERE key = ANY(ARRAY(SELECT key FROM muon_kv
  WHERE key = ANY(ARRAY(SELECT jsonb_array_elements_text($1::text::jsonb))) AND value IS NULL FOR UPDATE SKIP LOCKED))`;
/**
 * An advisory lock that makes batches with unique fields run one at a time. It is taken before the row locks. A batch
 * locks its keys in sorted order, but not its unique values, so two batches with the same values could deadlock.
 */
const UNIQUE_BATCH_LOCK_SQL = "pg_advisory_xact_lock(1836412782, 3)";
const DEADLOCK_CODE = "40P01";

/** Options of a commit. */
export interface CommitOptions extends KvOptions {
  /**
   * For a commit without steps: sweep the rows that have expired since this time, in ms on the server's clock.
   * @default {all}
   */
  readonly sweepFrom?: number;
}

interface PendingCommit {
  readonly steps: readonly KvStep[];
  readonly options: CommitOptions;
  readonly resolve: (revision: number | undefined) => void;
  readonly reject: (error: unknown) => void;
}

/** Sends one transaction at a time. Commits that arrive in the meantime share the next transaction, and so its fsync. */
export class PostgresWriter implements AsyncDisposable {
  /** The tables that are known to have unique fields, or are suspected to because a write to them has deadlocked. */
  readonly uniqueTables = new Set<string>();
  readonly #client: PostgresStoreClient;
  readonly #clock: Clock;
  readonly #sweepSchedule: SweepSchedule;
  readonly #waitingCommits = new Set<PendingCommit>();
  /** The buckets with changes that are not announced yet. `#session` is the session that wrote those changes. */
  readonly #unannouncedBuckets = new Set<string>();
  #session: PostgresSession | undefined;
  #lastNotifyPromise: Promise<unknown> | undefined;
  #announceTimer: Timer | undefined;
  #isWriting = false;

  /** @param client A client with one connection, so that statements run in order. */
  constructor(client: PostgresStoreClient, clock: Clock) {
    this.#client = client;
    this.#clock = clock;
    this.#sweepSchedule = new SweepSchedule(clock);
  }

  /** Implements `Kv.commit`. */
  commit(steps: readonly KvStep[], options: CommitOptions = {}): Promise<number | undefined> {
    const commitResult = new Promise<number | undefined>((resolve, reject) => {
      this.#waitingCommits.add({ steps, options, resolve, reject });
    });
    if (!this.#isWriting) void this.#sendWaitingCommits();
    return options.aborted === undefined ? untilAborted(commitResult, options.signal) : commitResult;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#announceChanges();
    this.#announceTimer?.cancel();
    await waitAtMost(this.#clock, 10 * ANNOUNCE_INTERVAL, this.#lastNotifyPromise);
    await this.#client[Symbol.asyncDispose]();
  }

  async #sendWaitingCommits(): Promise<void> {
    this.#isWriting = true;
    while (this.#waitingCommits.size > 0) {
      const batch: PendingCommit[] = [];
      let size = 0;
      for (const commit of this.#waitingCommits) {
        this.#waitingCommits.delete(commit);
        if (rejectIfAborted(commit)) continue;
        for (const { key, value } of commit.steps) size += key.length + (value?.length ?? 0);
        if (batch.push(commit) === BATCH_LIMITS.commits || size >= BATCH_LIMITS.size) break;
      }
      if (batch.length > 0) await this.#sendBatch(batch);
    }
    this.#isWriting = false;
  }

  async #sendBatch(batch: readonly PendingCommit[]): Promise<void> {
    const bytesToSend = batch.reduce((bytes, { steps }) => bytes + valueBytesOf(steps), 0);
    const reportProgress = (): void =>
      [...batch, ...this.#waitingCommits].forEach(({ options }) => options.progressed?.());
    try {
      await this.#client.run(async (session, { canApply }) => {
        const activeCommits = batch.filter((commit) => !rejectIfAborted(commit));
        const pendingWrite = this.#writeCommits(activeCommits, { session, canApply });
        this.#recordChanges(activeCommits, session);
        const rows = await pendingWrite.catch((error) => {
          // After a deadlock, treat the tables as having unique fields, which another process may have declared. The
          // client then retries the write.
          if (error?.code === DEADLOCK_CODE) {
            for (const table of tablesOf(activeCommits)) this.uniqueTables.add(table);
          }
          throw error;
        });
        activeCommits.forEach((commit, n) => {
          // Reject a commit whose signal has aborted: a caller that has reported a timeout must not continue as if it
          // had succeeded.
          if (!rejectIfAborted(commit)) {
            commit.resolve(rows[n]?.revision ? Number(rows[n].revision) : undefined);
          }
        });
        if (activeCommits.some(({ steps }) => steps.some(isTransientDeletion))) {
          await removeTransientRows(activeCommits, session);
        }
      }, { writes: true, sends: bytesToSend, progressed: reportProgress });
    } catch (error) {
      for (const commit of batch) {
        // Retry each commit separately, so that a commit that the server refuses does not fail the others.
        if (batch.length > 1 && !isUnavailable(error)) await this.#sendBatch([commit]);
        else commit.reject(error);
      }
    }
  }

  async #writeCommits(
    commits: readonly PendingCommit[],
    { session, canApply }: Pick<StoreTables, "canApply"> & {
      readonly session: PostgresSession;
    },
  ): Promise<{ readonly revision: string | null }[]> {
    const [singleStep] = commits.length === 1 && commits[0]!.steps.length === 1 ? commits[0]!.steps : [];
    const sweepSchedule = this.#sweepSchedule;
    for (const { steps, options } of commits) {
      if (steps.length === 0) sweepSchedule.request(options.sweepFrom ?? 0);
    }
    if (singleStep?.value && !singleStep.keepTtl && !sweepSchedule.isDue) {
      const { key, value, ttl = null, revision } = singleStep;
      if (ttl !== null) sweepSchedule.count(1);
      if (revision) return await session.prepared(WRITE_ONE_SQL.ifRevision, [key, value, ttl, revision]);
      return await session.prepared(revision === 0 ? WRITE_ONE_SQL.ifMissing : WRITE_ONE_SQL.always, [
        key,
        value,
        ttl,
      ]);
    }
    sweepSchedule.count(commits.reduce((sum, { steps }) => sum + steps.length, 0));
    const sweepFrom = sweepSchedule.isDue || !canApply ? sweepSchedule.begin() : null;
    const commitsJson = JSON.stringify(
      commits.map(({ steps }) =>
        steps.map(({ key, value, revision, ttl, keepTtl: keep }) => (
          { key, revision, ttl, keep, remove: value === null, value: value && toBase64(value) }
        ))
      ),
    );
    const needsBatchLock = commits.length > 1 && this.uniqueTables.size > 0 &&
      tablesOf(commits).some((table) => this.uniqueTables.has(table));
    // Put the tables' schema first in the search path, by which the function finds its tables. The setting ends
    // with the statement's transaction, and keeps the role's own schemas for a user's triggers.
    const path = session.qualifier &&
      `set_config('search_path', concat_ws(',', '${session.qualifier}', nullif(current_setting('search_path'), '')), true)`;
    const setupCalls = [needsBatchLock && UNIQUE_BATCH_LOCK_SQL, path].filter(Boolean).join();
    const fromClause = setupCalls && ` FROM ${setupCalls}`;
    if (!canApply) return await session.prepared(CALL_WRITE_SQL + fromClause, [commitsJson]);
    const rows = await session.prepared<{ revision: string | null }>(CALL_APPLY_SQL + fromClause, [
      commitsJson,
      sweepFrom,
    ]);
    const [swept, reached] = rows.slice(commits.length).map(({ revision }) => Number(revision));
    if (sweepFrom !== null) sweepSchedule.end({ swept: swept!, reached: reached! });
    return rows;
  }

  /**
   * Records the changed buckets, and announces them unless an announcement was just sent. The announcement is pipelined
   * right behind its write, so that it is made even if this process exits after the response.
   */
  #recordChanges(commits: readonly PendingCommit[], session: PostgresSession): void {
    for (const { steps } of commits) {
      for (const { key, value } of steps) {
        if (value !== undefined) this.#unannouncedBuckets.add(bucketOf(key));
      }
    }
    this.#session = session;
    if (this.#announceTimer === undefined || this.#unannouncedBuckets.has(LOCKS_BUCKET)) {
      this.#announceChanges();
    }
  }

  #announceChanges(): void {
    this.#announceTimer?.cancel();
    this.#announceTimer = undefined;
    if (this.#unannouncedBuckets.size === 0) return;
    // Ignore a failure: watches then find the change at their next poll.
    this.#lastNotifyPromise = this.#session!.prepared(NOTIFY_SQL, [
      JSON.stringify([...this.#unannouncedBuckets]),
    ]).catch(() => {});
    this.#unannouncedBuckets.clear();
    this.#announceTimer = this.#clock.after(ANNOUNCE_INTERVAL, () => this.#announceChanges());
  }
}

/** Rejects the commit if its signal has aborted, and returns whether it has. */
function rejectIfAborted({ options, reject }: PendingCommit): boolean {
  if (!isAborted(options)) return false;
  reject(options.signal?.reason);
  return true;
}

/** Returns the buckets that the commits write to, except muon's own buckets. */
function tablesOf(commits: readonly PendingCommit[]): string[] {
  return commits.flatMap(({ steps }) => steps.map(({ key }) => bucketOf(key))).filter((name) =>
    !name.startsWith("muon.")
  );
}

function isTransientDeletion({ key, value }: KvStep): boolean {
  return value === null && isTransientKey(key);
}

/**
 * Removes the rows of deleted transient keys at once. If this fails, the rows are removed when they expire, like those
 * of other keys.
 */
async function removeTransientRows(
  commits: readonly PendingCommit[],
  session: PostgresSession,
): Promise<void> {
  const transientDeletions = commits.flatMap(({ steps }) => steps).filter(isTransientDeletion);
  await session.query(REMOVE_DELETED_SQL, [JSON.stringify(transientDeletions.map(({ key }) => key))]).catch(
    () => {},
  );
}
