/**
 * The writes of the store `postgres`.
 *
 * @module
 */

import { LOCKS } from "../../../os/store/fence.ts";
import { bucketOf, isAborted, isUnavailable, type KvOptions, type KvStep } from "../../../os/store/kv.ts";
import { bytesIn } from "../../../os/store/ranges.ts";
import { isTransient } from "../../../os/store/transient_keys.ts";
import { MuonError } from "../../../runtime/model/errors.ts";
import { type Clock, type Timer, waitAtMost } from "../../../runtime/system/clock.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import { toBase64 } from "../../../runtime/util/bytes.ts";
import type { PostgresSession } from "../client/postgres.ts";
import type { Link, Tables } from "./schema.ts";
import { CHANNEL, FORMATS, WRITE_ONE } from "./sql.ts";
import { Sweeps } from "./sweeps.ts";

/** Limits of the commits that share a transaction: their number, and the bytes of their keys and values. */
const BATCH = { commits: 256, size: 2 ** 20 } as const;
/** Shortest time between two announcements of changes, in ms. Those of locks do not wait. */
const ANNOUNCE = 50;
const CALL_APPLY = "SELECT muon_kv_apply($1::text::jsonb, $2::float8) AS revision";
const NOTIFY =
  `SELECT pg_notify('${CHANNEL}', left(bucket, 256)) FROM jsonb_array_elements_text($1::text::jsonb) bucket`;
/** It waits for no lock, so it cannot deadlock with a commit. Its plan is not kept, as the table may be small at first. */
const REMOVE_DELETED = `DELETE FROM muon_kv WHERE key = ANY(ARRAY(SELECT key FROM muon_kv
  WHERE key = ANY(ARRAY(SELECT jsonb_array_elements_text($1::text::jsonb))) AND value IS NULL FOR UPDATE SKIP LOCKED))`;
/**
 * A batch locks its keys in order, but not its unique values, so two batches with the same values would deadlock. They
 * take turns instead. The lock comes before those of the rows.
 */
const IN_TURN = "pg_advisory_xact_lock(1836412782, 3)";
const DEADLOCK = "40P01";

/** Options of a commit. */
export interface CommitOptions extends KvOptions {
  /** A commit without steps sweeps the rows that have expired since this time, in ms on the server's clock. @default {all} */
  readonly sweepFrom?: number;
}

interface Commit {
  readonly steps: readonly KvStep[];
  readonly options: CommitOptions;
  readonly resolve: (revision: number | undefined) => void;
  readonly reject: (error: unknown) => void;
}

/** Sends one transaction at a time. Commits that arrive meanwhile share the next one, and its fsync. */
export class PostgresWriter implements AsyncDisposable {
  /** The tables that are known to have unique fields, or that a deadlock has made suspects. */
  readonly uniqueTables = new Set<string>();
  readonly #link: Link;
  readonly #clock: Clock;
  readonly #sweeps: Sweeps;
  readonly #waiting = new Set<Commit>();
  /** The buckets whose changes are not announced yet, and the connection that wrote them. */
  readonly #changed = new Set<string>();
  #session: PostgresSession | undefined;
  #announced: Promise<unknown> | undefined;
  #quiet: Timer | undefined;
  #writing = false;

  /** @param link Has one connection, so that statements run in order. */
  constructor(link: Link, clock: Clock) {
    this.#link = link;
    this.#clock = clock;
    this.#sweeps = new Sweeps(clock);
  }

  /** As `Kv.commit`. */
  commit(steps: readonly KvStep[], options: CommitOptions = {}): Promise<number | undefined> {
    const committed = new Promise<number | undefined>((resolve, reject) => {
      this.#waiting.add({ steps, options, resolve, reject });
    });
    if (!this.#writing) void this.#flush();
    return options.aborted === undefined ? untilAborted(committed, options.signal) : committed;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#announce();
    this.#quiet?.cancel();
    await waitAtMost(this.#clock, 10 * ANNOUNCE, this.#announced);
    await this.#link[Symbol.asyncDispose]();
  }

  async #flush(): Promise<void> {
    this.#writing = true;
    while (this.#waiting.size > 0) {
      const batch: Commit[] = [];
      let size = 0;
      for (const commit of this.#waiting) {
        this.#waiting.delete(commit);
        if (rejectIfAborted(commit)) continue;
        for (const { key, value } of commit.steps) size += key.length + (value?.length ?? 0);
        if (batch.push(commit) === BATCH.commits || size >= BATCH.size) break;
      }
      if (batch.length > 0) await this.#send(batch);
    }
    this.#writing = false;
  }

  async #send(batch: readonly Commit[]): Promise<void> {
    const sends = batch.reduce((bytes, { steps }) => bytes + bytesIn(steps), 0);
    const progressed = (): void =>
      [...batch, ...this.#waiting].forEach(({ options }) => options.progressed?.());
    try {
      await this.#link.run(async (session, { version, canApply }) => {
        const wanted = batch.filter((commit) => !rejectIfAborted(commit));
        if (version === 1 && wanted.some(({ steps }) => steps.some(({ keepTtl }) => keepTtl))) {
          // It may have been migrated meanwhile.
          this.#link.forget();
          const message = "The store postgres can keep a ttl only in its new format. Run: muon store migrate";
          throw new MuonError("unimplemented", message, { id: "muon.kv" });
        }
        const writing = this.#write(wanted, { session, version, canApply });
        if (version > 1) this.#note(wanted, session);
        const rows = await writing.catch((error) => {
          // Another process may have declared the unique fields. The link tries again.
          if (error?.code === DEADLOCK) {
            for (const table of tablesOf(wanted)) this.uniqueTables.add(table);
          }
          throw error;
        });
        wanted.forEach((commit, n) => {
          // A caller that has reported a timeout must not go on as if it had succeeded.
          if (!rejectIfAborted(commit)) {
            commit.resolve(rows[n]?.revision ? Number(rows[n].revision) : undefined);
          }
        });
        if (wanted.some(({ steps }) => steps.some(deletesTransient))) await removeTransient(wanted, session);
      }, { writes: true, sends, progressed });
    } catch (error) {
      for (const commit of batch) {
        // A commit that the server refuses must not fail the others.
        if (batch.length > 1 && !isUnavailable(error)) await this.#send([commit]);
        else commit.reject(error);
      }
    }
  }

  async #write(
    commits: readonly Commit[],
    { session, version, canApply }: Pick<Tables, "version" | "canApply"> & {
      readonly session: PostgresSession;
    },
  ): Promise<{ readonly revision: string | null }[]> {
    const [only] = commits.length === 1 && commits[0]!.steps.length === 1 ? commits[0]!.steps : [];
    const sweeps = this.#sweeps;
    for (const { steps, options } of commits) if (steps.length === 0) sweeps.request(options.sweepFrom ?? 0);
    if (version > 1 && only?.value && !only.keepTtl && !sweeps.isDue) {
      const { key, value, ttl = null, revision } = only;
      if (ttl !== null) sweeps.count(1);
      if (revision) return await session.prepared(WRITE_ONE.ifRevision, [key, value, ttl, revision]);
      return await session.prepared(revision === 0 ? WRITE_ONE.ifMissing : WRITE_ONE.always, [
        key,
        value,
        ttl,
      ]);
    }
    sweeps.count(commits.reduce((sum, { steps }) => sum + steps.length, 0));
    const sweepFrom = sweeps.isDue || !canApply ? sweeps.begin() : null;
    const json = JSON.stringify(
      commits.map(({ steps }) =>
        steps.map(({ key, value, revision, ttl, keepTtl: keep }) => (
          { key, revision, ttl, keep, remove: value === null, value: value && toBase64(value) }
        ))
      ),
    );
    const takesTurn = commits.length > 1 && this.uniqueTables.size > 0 &&
      tablesOf(commits).some((table) => this.uniqueTables.has(table));
    // The function finds its tables by the search path. This setting ends with the statement's transaction, and keeps the
    // role's own schemas for a user's triggers.
    const path = session.qualifier &&
      `set_config('search_path', concat_ws(',', '${session.qualifier}', nullif(current_setting('search_path'), '')), true)`;
    const first = [takesTurn && IN_TURN, path].filter(Boolean).join();
    const from = first && ` FROM ${first}`;
    if (!canApply) return await session.prepared(FORMATS[version]!.write + from, [json]);
    const rows = await session.prepared<{ revision: string | null }>(CALL_APPLY + from, [json, sweepFrom]);
    const [swept, reached] = rows.slice(commits.length).map(({ revision }) => Number(revision));
    if (sweepFrom !== null) sweeps.end({ swept: swept!, reached: reached! });
    return rows;
  }

  /** The announcement follows its write at once, so that it is made even if this process exits after the response. */
  #note(commits: readonly Commit[], session: PostgresSession): void {
    for (const { steps } of commits) {
      for (const { key, value } of steps) if (value !== undefined) this.#changed.add(bucketOf(key));
    }
    this.#session = session;
    if (this.#quiet === undefined || this.#changed.has(LOCKS)) this.#announce();
  }

  #announce(): void {
    this.#quiet?.cancel();
    this.#quiet = undefined;
    if (this.#changed.size === 0) return;
    // If it fails, watches find the change when they next look.
    this.#announced = this.#session!.prepared(NOTIFY, [JSON.stringify([...this.#changed])]).catch(() => {});
    this.#changed.clear();
    this.#quiet = this.#clock.after(ANNOUNCE, () => this.#announce());
  }
}

/** Returns whether the commit's signal is aborted. */
function rejectIfAborted({ options, reject }: Commit): boolean {
  if (!isAborted(options)) return false;
  reject(options.signal?.reason);
  return true;
}

/** Returns the buckets of some commits, except muon's own. */
function tablesOf(commits: readonly Commit[]): string[] {
  return commits.flatMap(({ steps }) => steps.map(({ key }) => bucketOf(key))).filter((name) =>
    !name.startsWith("muon.")
  );
}

function deletesTransient({ key, value }: KvStep): boolean {
  return value === null && isTransient(key);
}

/** If this fails, the rows are removed when they expire, as those of other keys are. */
async function removeTransient(commits: readonly Commit[], session: PostgresSession): Promise<void> {
  const deleted = commits.flatMap(({ steps }) => steps).filter(deletesTransient);
  await session.query(REMOVE_DELETED, [JSON.stringify(deleted.map(({ key }) => key))]).catch(() => {});
}
