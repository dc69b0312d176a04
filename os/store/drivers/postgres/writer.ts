/**
 * The writes of the store `postgres`.
 *
 * @module
 */

import type { PostgresSession } from "../../../../runtime/engine/postgres.ts";
import { MuonError } from "../../../../runtime/model/errors.ts";
import type { Clock, Timer } from "../../../../runtime/system/clock.ts";
import { untilAborted } from "../../../../runtime/util/async.ts";
import { toBase64 } from "../../../../runtime/util/bytes.ts";
import { LOCKS } from "../../fence.ts";
import { bucketOf, isUnavailable, type KvOptions, type KvStep } from "../../kv.ts";
import { bytesIn } from "../../ranges.ts";
import { isTransient } from "../../transient_keys.ts";
import type { Link } from "./schema.ts";
import { CHANNEL, FORMATS, WRITE_ONE } from "./sql.ts";

/** Limits of the commits that share a transaction: their number, and the bytes of their keys and values. */
const BATCH = { commits: 256, size: 2 ** 20 } as const;
/** Shortest time between two announcements of changes, in ms. Those of locks do not wait. */
const ANNOUNCE = 50;
/** Time after which a write takes the function again, which also deletes up to 1,000 expired entries, in ms. */
const SWEEP = 100;
const NOTIFY =
  `SELECT pg_notify('${CHANNEL}', left(bucket, 256)) FROM jsonb_array_elements_text($1::text::jsonb) bucket`;
/** It waits for no lock, so it cannot deadlock with a commit. Its plan is not kept, as the table may be small at first. */
const REMOVE_DELETED = `DELETE FROM muon_kv WHERE key = ANY(ARRAY(SELECT key FROM muon_kv
  WHERE key = ANY(ARRAY(SELECT jsonb_array_elements_text($1::text::jsonb))) AND value IS NULL FOR UPDATE SKIP LOCKED))`;

interface Commit extends PromiseWithResolvers<number | undefined>, KvOptions {
  readonly steps: readonly KvStep[];
}

/** Sends one transaction at a time. Commits that arrive meanwhile share the next one, and its fsync. */
export class PostgresWriter implements AsyncDisposable {
  readonly #link: Link;
  readonly #clock: Clock;
  readonly #waiting = new Set<Commit>();
  /** The buckets whose changes are not announced yet, and the connection that wrote them. */
  readonly #changed = new Set<string>();
  #session: PostgresSession | undefined;
  #announced: Promise<unknown> | undefined;
  #quiet: Timer | undefined;
  #writing = false;
  #sweepAt = -Infinity;

  /** @param link Has one connection, so that statements run in order. */
  constructor(link: Link, clock: Clock) {
    this.#link = link;
    this.#clock = clock;
  }

  /** As `Kv.commit`. */
  async commit(
    steps: readonly KvStep[],
    { signal, progressed }: KvOptions = {},
  ): Promise<number | undefined> {
    signal?.throwIfAborted();
    const commit = { ...Promise.withResolvers<number | undefined>(), steps, signal, progressed };
    this.#waiting.add(commit);
    if (!this.#writing) void this.#flush();
    return await untilAborted(commit.promise, signal).finally(() => this.#waiting.delete(commit));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#announce();
    this.#quiet?.cancel();
    const late = Promise.withResolvers<void>();
    const timer = this.#clock.after(10 * ANNOUNCE, late.resolve);
    await Promise.race([this.#announced, late.promise]);
    timer.cancel();
    await this.#link[Symbol.asyncDispose]();
  }

  async #flush(): Promise<void> {
    this.#writing = true;
    while (this.#waiting.size > 0) {
      const batch: Commit[] = [];
      let size = 0;
      for (const commit of this.#waiting) {
        this.#waiting.delete(commit);
        for (const { key, value } of commit.steps) size += key.length + (value?.length ?? 0);
        if (batch.push(commit) === BATCH.commits || size >= BATCH.size) break;
      }
      await this.#send(batch);
    }
    this.#writing = false;
  }

  async #send(batch: readonly Commit[]): Promise<void> {
    const sends = batch.reduce((bytes, { steps }) => bytes + bytesIn(steps), 0);
    const progressed = (): void => [...batch, ...this.#waiting].forEach((commit) => commit.progressed?.());
    try {
      await this.#link.run(async (session, { version }) => {
        const wanted = batch.filter(({ signal }) => !signal?.aborted);
        if (version === 1 && wanted.some(({ steps }) => steps.some(({ keepTtl }) => keepTtl))) {
          // It may have been migrated meanwhile.
          this.#link.forget();
          const message = "The store postgres can keep a ttl only in its new format. Run: muon store migrate";
          throw new MuonError("unimplemented", message, { id: "muon.kv" });
        }
        const writing = this.#write(wanted, { session, version });
        if (version > 1) this.#note(wanted, session);
        const rows = await writing;
        wanted.forEach(({ resolve }, n) => resolve(rows[n]?.revision ? Number(rows[n].revision) : undefined));
        await removeTransient(wanted, session);
      }, { writes: true, sends, progressed });
    } catch (error) {
      for (const commit of batch) {
        // A commit that the server refuses must not fail the others.
        if (batch.length > 1 && !isUnavailable(error)) await this.#send([commit]);
        else commit.reject(error);
      }
    }
  }

  #write(
    commits: readonly Commit[],
    { session, version }: { readonly session: PostgresSession; readonly version: number },
  ): Promise<{ readonly revision: string | null }[]> {
    const [only] = commits.length === 1 && commits[0]!.steps.length === 1 ? commits[0]!.steps : [];
    const now = this.#clock.now();
    if (version > 1 && only?.value && !only.keepTtl && now < this.#sweepAt) {
      const { key, value, ttl = null, revision } = only;
      if (revision) return session.prepared(WRITE_ONE.ifRevision, [key, value, ttl, revision]);
      return session.prepared(revision === 0 ? WRITE_ONE.ifMissing : WRITE_ONE.always, [key, value, ttl]);
    }
    this.#sweepAt = now + SWEEP;
    const json = JSON.stringify(
      commits.map(({ steps }) =>
        steps.map(({ key, value, revision, ttl, keepTtl: keep }) => (
          { key, revision, ttl, keep, remove: value === null, value: value && toBase64(value) }
        ))
      ),
    );
    return session.prepared(FORMATS[version]!.write, [json]);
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

/** If this fails, the rows are removed when they expire, as those of other keys are. */
async function removeTransient(commits: readonly Commit[], session: PostgresSession): Promise<void> {
  const deleted = commits.flatMap(({ steps }) => steps).filter(({ key, value }) =>
    value === null && isTransient(key)
  );
  if (deleted.length === 0) return;
  await session.query(REMOVE_DELETED, [JSON.stringify(deleted.map(({ key }) => key))]).catch(() => {});
}
