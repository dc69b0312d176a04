/**
 * The `redis` store, which uses the package `ioredis`. Each commit runs in a Lua script.
 *
 * @module
 */

import type { Redis } from "ioredis";
import { DataLossCheck } from "../../shared/data_loss.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { plainBytes } from "../../../runtime/base/util/bytes.ts";
import { RedisConnection, type RunOptions } from "../client/redis.ts";
import { checkDataLoss, type RedisContent } from "../client/settings.ts";
import {
  bucketOf,
  byUtf8,
  type Kv,
  type KvChange,
  type KvDumped,
  type KvEntry,
  type KvListOptions,
  type KvOptions,
  type KvStep,
  type KvWatchOptions,
  markExpiring,
} from "../../../os/store/kv.ts";
import { Commits } from "./commits.ts";
import { type ClientWithScripts, type KeyLayout, layoutOf } from "./scripts.ts";
import {
  type BucketFeed,
  type KeyChange,
  momentOfPosition,
  type RecentWrites,
  type RecentWritesQuery,
  SharedWatches,
  WatchRunner,
  writePositionOf,
} from "../../../os/store/driver.ts";
import { nameIn } from "../../../runtime/base/system/namespace.ts";
import { endOfRange, PageSizeEstimator, valueBytesOf } from "../../../os/store/search.ts";

/** How often a watch polls for changes when none is announced, in ms. */
const FALLBACK_POLL_INTERVAL = 5_000;

/**
 * The limits for queries of the writes since a position. `askAgainIn` is how soon the caller should query again, in ms.
 * `most` is the maximum number of changes that one query reads. `lag` is how far the position may fall behind while
 * nothing matches, in µs.
 */
const WRITTEN_SINCE_LIMITS = { askAgainIn: 10_000, most: 100_000, lag: 10_000_000 } as const;

/** How far a watch has read. `first` is the store's first revision, which changes if the server has lost its data. */
interface WatchPosition {
  /**
   * The connection count at the time of the read. After a reconnection, the server may be a former replica that lacks
   * the latest writes.
   */
  readonly connection: number;
  readonly first: number;
  readonly revision: number;
}

const CONTENT: RedisContent = { description: "writes and locks", expires: true };

/** A store in Redis, or in a server that speaks its protocol, such as Valkey. */
export class RedisKv implements Kv {
  readonly name = "redis";
  readonly can = {
    steps: 1_000,
    durable: true,
    minTtl: 1,
    maxValue: 64 * 2 ** 20,
    keepTtl: true,
    ranges: true,
  };
  readonly #connection: RedisConnection;
  readonly #keyLayout: KeyLayout;
  readonly #watchRunner: WatchRunner;
  readonly #sharedWatches: SharedWatches;
  /** Estimates page sizes from earlier pages. A script could measure each page exactly, but would slow down every list. */
  readonly #pageSizes = new PageSizeEstimator();
  readonly #system: System;
  #commits: Commits | undefined;

  constructor(
    connection: RedisConnection,
    { layout, system }: { readonly layout: KeyLayout; readonly system: System },
  ) {
    this.#keyLayout = layout;
    this.#connection = connection;
    this.#system = system;
    this.#watchRunner = new WatchRunner(system.clock);
    this.#sharedWatches = new SharedWatches(this, system.clock, (feed) => this.#readChanges(feed));
  }

  get(key: string, caller: KvOptions = {}): Promise<KvEntry | undefined> {
    return this.#run(
      (client) => caller.withExpiry ? this.#readWithExpiry(client, key) : this.#readEntry(client, key),
      { caller, progressed: caller.progressed },
    );
  }

  commit(steps: readonly KvStep[], caller: KvOptions = {}): Promise<number | undefined> {
    return this.#connection.run((client) => {
      if (this.#commits?.client !== client) {
        this.#commits = new Commits(client as ClientWithScripts, this.#keyLayout, this.#system);
      }
      return this.#commits.add(steps, { atOnce: this.#connection.isAlone });
    }, { caller, progressed: caller.progressed, sends: valueBytesOf(steps), once: true });
  }

  list(prefix: string, options: KvListOptions = {}): AsyncGenerator<KvEntry, void> {
    return this.#readRange(prefix, { ...options, read: (client, key) => this.#readEntry(client, key) });
  }

  dump({ signal, progressed }: KvOptions = {}): AsyncGenerator<KvDumped, void> {
    const dumpEntry = async (client: Redis, key: string): Promise<KvDumped | undefined> => {
      const [entryBefore, ttl, entryAfter] = await Promise.all([
        this.#readEntry(client, key),
        client.pttl(this.#keyLayout.entry + key),
        client.hget(this.#keyLayout.entry + key, "r"),
      ]);
      if (Number(entryAfter) !== (entryBefore?.revision ?? 0)) return await dumpEntry(client, key);
      return entryBefore && { ...entryBefore, ttl: ttl < 0 ? undefined : Math.max(1, ttl) };
    };
    return this.#readRange("", { signal, progressed, read: dumpEntry });
  }

  watch(prefix: string, options?: KvWatchOptions): AsyncIterable<KvChange> {
    return this.#watchRunner.run((session) => this.#sharedWatches.follow(prefix, session, options), options);
  }

  async writtenSince(
    { prefix, since, limit }: RecentWritesQuery,
    caller: KvOptions = {},
  ): Promise<RecentWrites> {
    const [headKey, , changes] = this.#keyLayout.keys;
    return await this.#run(async (client): Promise<RecentWrites> => {
      const [firstRevision, revision] = await client.hmget(headKey, "first", "revision");
      const storeIdentity = `redis ${firstRevision}`;
      const sinceRevision = Number(momentOfPosition(since, storeIdentity));
      const unknownWrites: RecentWrites = {
        entries: undefined,
        position: writePositionOf(storeIdentity, revision ?? 0),
        askAgainIn: WRITTEN_SINCE_LIMITS.askAgainIn,
      };
      if (!(sinceRevision <= Number(revision))) return unknownWrites;
      const [names, forgottenRevision] = await Promise.all([
        client.zrangebyscore(changes, `(${sinceRevision}`, "+inf", "LIMIT", 0, WRITTEN_SINCE_LIMITS.most),
        client.hget(headKey, "forgotten"),
      ]);
      const keys = names.filter((name) => name.startsWith(prefix));
      if (
        sinceRevision < Number(forgottenRevision) || names.length === WRITTEN_SINCE_LIMITS.most ||
        keys.length > limit
      ) {
        return unknownWrites;
      }
      const entries = await Promise.all(keys.map((key) => this.#readEntry(client, key)));
      return {
        ...unknownWrites,
        entries: entries.filter((entry) => entry !== undefined),
        ...keys.length === 0 && Number(revision) - sinceRevision < WRITTEN_SINCE_LIMITS.lag &&
          { position: since! },
      };
    }, { caller });
  }

  async #readChanges(feed: BucketFeed): Promise<void> {
    const { signal } = feed;
    using _listening = await this.#connection.listen(this.#keyLayout.channel + feed.bucket, feed.wake);
    let seenPosition: WatchPosition | undefined;
    for (;;) {
      feed.beginRead();
      const untilNextExpiry = await this.#run((client) => client.muonKvExpire(...this.#keyLayout.keys), {
        signal,
      });
      const readResult = await this.#readChangesSince(feed, seenPosition);
      if (readResult === undefined) return;
      feed.endRead(readResult.changes);
      seenPosition = readResult.now;
      await feed.wait(
        untilNextExpiry < 0 ? FALLBACK_POLL_INTERVAL : Math.min(FALLBACK_POLL_INTERVAL, untilNextExpiry + 1),
      );
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#watchRunner.close();
    await this.#connection[Symbol.asyncDispose]();
  }

  /** Runs commands, after first sending the plain writes that are waiting, so that the commands do not overtake them. */
  #run<T>(work: (client: ClientWithScripts) => Promise<T>, options: RunOptions): Promise<T> {
    return this.#connection.run((client) => {
      this.#commits?.flush();
      return work(client as ClientWithScripts);
    }, options);
  }

  async #readEntry(client: Redis, key: string): Promise<KvEntry | undefined> {
    const [value, revision] = await client.hmgetBuffer(this.#keyLayout.entry + key, "v", "r");
    return value == null ? undefined : { key, value: plainBytes(value), revision: Number(revision) };
  }

  async #readWithExpiry(client: Redis, key: string): Promise<KvEntry | undefined> {
    const [entry, ttl] = await Promise.all([
      this.#readEntry(client, key),
      client.pttl(this.#keyLayout.entry + key),
    ]);
    return entry && markExpiring(entry, ttl >= 0);
  }

  async *#readRange<T extends KvEntry>(
    prefix: string,
    { after, before, limit = Infinity, signal, progressed, read }: KvListOptions & {
      readonly read: (client: Redis, key: string) => Promise<T | undefined>;
    },
  ): AsyncGenerator<T, void> {
    const [, indexKey] = this.#keyLayout.keys;
    const bucket = bucketOf(prefix);
    const upperBound = `(${endOfRange(prefix, before)}`;
    let lowerBound = after !== undefined && byUtf8(after, prefix) >= 0 ? `(${after}` : `[${prefix}`;
    for (let remainingCount = limit; remainingCount > 0;) {
      const size = Math.min(this.#pageSizes.next(bucket), remainingCount);
      const { names: keyNames, entries } = await this.#run(async (client) => {
        const keyNames = await client.zrangebylex(indexKey, lowerBound, upperBound, "LIMIT", 0, size);
        return { names: keyNames, entries: await Promise.all(keyNames.map((name) => read(client, name))) };
      }, { signal, progressed });
      // Skip missing entries, because the index may still list entries that have expired.
      const foundEntries = entries.filter((entry) => entry !== undefined);
      this.#pageSizes.recordPage(bucket, foundEntries);
      yield* foundEntries;
      if (keyNames.length < size) return;
      remainingCount -= foundEntries.length;
      lowerBound = `(${keyNames.at(-1)!}`;
    }
  }

  /** Returns the changes since a feed's last read, or `undefined` if some of them are no longer known. */
  async #readChangesSince(
    { signal, wants }: BucketFeed,
    seen: WatchPosition | undefined,
  ): Promise<{ readonly now: WatchPosition; readonly changes: readonly KeyChange[] } | undefined> {
    const [headKey, , changesKey] = this.#keyLayout.keys;
    const { now: currentPosition, forgotten: forgottenRevision, names: changedKeyNames } = await this.#run(
      async (client) => {
        const [[firstRevision, revision, forgottenRevision], changedKeyNames] = await Promise.all([
          client.hmget(headKey, "first", "revision", "forgotten"),
          seen === undefined ? [] : client.zrangebyscore(changesKey, `(${seen.revision}`, "+inf"),
        ]);
        return {
          now: {
            connection: this.#connection.connections,
            first: Number(firstRevision ?? 0),
            revision: Number(revision ?? 0),
          },
          forgotten: Number(forgottenRevision ?? 0),
          names: changedKeyNames,
        };
      },
      { signal },
    );
    if (seen === undefined) return { now: currentPosition, changes: [] };
    const mayHaveLostWrites = seen.connection !== currentPosition.connection ||
      seen.first !== 0 && seen.first !== currentPosition.first;
    if (mayHaveLostWrites || seen.revision < forgottenRevision) return undefined;
    const pendingChanges = changedKeyNames.filter(wants).map(async (key): Promise<KeyChange> => {
      const entry = await this.get(key, { signal });
      return entry === undefined ? { type: "delete", key } : { type: "set", entry };
    });
    return { now: currentPosition, changes: await Promise.all(pendingChanges) };
  }
}

export default definePlugin({
  kind: "kv",
  name: "redis",
  namespaces: true,
  async create({ address, namespace, acceptDataLoss, dataRisks, system, tls, log }) {
    const dataLoss = new DataLossCheck("redis-store", { acceptDataLoss, dataRisks });
    const keyLayout = layoutOf(nameIn(namespace, "muon.kv"));
    const { scripts, entry: slot } = keyLayout;
    const connection = await RedisConnection.load({
      address,
      tls,
      scripts,
      slot,
      check: (client, address) =>
        checkDataLoss(client, { dataLoss, address, content: CONTENT, dataKey: keyLayout.keys[0] }),
      batch: true,
      clock: system.clock,
      log,
    });
    return new RedisKv(connection, { layout: keyLayout, system });
  },
});
