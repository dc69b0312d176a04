/**
 * Lets the watches of a bucket share one read of its changes, for stores whose notifications say only that something
 * has changed.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { ChangeFeed, type FeedSubscriber } from "./change_feed.ts";
import { bucketOf, byUtf8, type Kv, type KvChange, type KvEntry, type KvWatchOptions } from "../kv.ts";
import { WatchSession } from "./watches.ts";

/** The timeout for a wait for changes, in ms. Its value does not matter, because the wait is simply repeated. */
const IDLE_WAIT_TIMEOUT = 600_000;
/** A watch that has this many unconsumed changed keys is removed from the feed, and must start again. */
const MAX_BACKLOG_KEYS = 100_000;

/** A change of one key. */
export type KeyChange = Exclude<KvChange, { readonly type: "sync" }>;

/**
 * A store's loop that reads the changes of a bucket into its feed: once at the start, and again after each wait of the
 * feed. It returns if it may have missed a change.
 */
export type ReadChanges = (feed: BucketFeed) => Promise<void>;

/** The feed of a bucket, which a store's loop fills with one read after another. */
export class BucketFeed extends ChangeFeed<KeyChange> {
  readonly bucket: string;
  /** Whether {@link BucketFeed.wake} has been called since the last read began. */
  isWoken = false;
  readonly #session: WatchSession;
  #currentRead: PromiseWithResolvers<void> | undefined;
  #nextRead: PromiseWithResolvers<void> = Promise.withResolvers();

  constructor(bucket: string, clock: Clock) {
    super((change) => change.type === "set" ? change.entry.key : change.key, MAX_BACKLOG_KEYS);
    this.bucket = bucket;
    this.#session = new WatchSession(clock, this.signal);
    this.signal.addEventListener("abort", () => {
      this.#currentRead?.resolve();
      this.#nextRead.resolve();
    });
  }

  /** Requests a read of the store's changes. */
  readonly wake = (): void => {
    this.isWoken = true;
    this.#session.wake();
  };

  /** Waits until `wake` is called, but at most `ms` milliseconds. Throws if the feed has ended. */
  wait(ms: number): Promise<void> {
    return this.#session.wait(ms);
  }

  /** Marks the start of a read. Call it before each query of the store. */
  beginRead(): void {
    this.signal.throwIfAborted();
    this.isWoken = false;
    this.#currentRead = this.#nextRead;
    this.#nextRead = Promise.withResolvers();
  }

  /**
   * Distributes the changes that the current read has found. The first read finds no changes: it only determines the
   * store's position.
   */
  endRead(changes: readonly KeyChange[]): void {
    this.distribute(changes);
    this.#currentRead!.resolve();
  }

  /**
   * Resolves when the most recently started read has finished, or the first read if none has started. Also resolves
   * when the feed ends.
   */
  currentRead(): Promise<void> {
    return (this.#currentRead ?? this.#nextRead).promise;
  }

  /** Requests a new read, and resolves when that read has finished or the feed has ended. */
  nextRead(): Promise<void> {
    this.wake();
    return this.#nextRead.promise;
  }
}

/** The change feeds of one store, one for each watched bucket, and the watches that use them. */
export class SharedWatches {
  readonly #store: Pick<Kv, "get" | "list">;
  readonly #clock: Clock;
  readonly #readChanges: ReadChanges;
  readonly #feedsByBucket = new Map<string, BucketFeed>();

  constructor(store: Pick<Kv, "get" | "list">, clock: Clock, readChanges: ReadChanges) {
    this.#store = store;
    this.#clock = clock;
    this.#readChanges = readChanges;
  }

  /** Whether no watch is running. */
  get isIdle(): boolean {
    return this.#feedsByBucket.size === 0;
  }

  /** Triggers a read of the changes of a bucket, or of all buckets if none is given. */
  readonly wake = (bucket?: string): void => {
    // Also wake the feed for `""`, because a prefix without a bucket may cover any bucket.
    for (const name of bucket === undefined ? this.#feedsByBucket.keys() : [bucket, ""]) {
      this.#feedsByBucket.get(name)?.wake();
    }
  };

  /** Reports the entries with a prefix, and then their changes. Returns if it may have missed a change. */
  async *follow(
    prefix: string,
    session: WatchSession,
    { exact = false }: KvWatchOptions = {},
  ): AsyncGenerator<KvChange, void> {
    const subscriber: FeedSubscriber<KeyChange> = { prefix, exact, session, changes: new Map() };
    const feed = this.#joinFeed(subscriber);
    let changes = await this.#initialSync(feed, subscriber);
    for (; changes !== undefined; changes = feed.take(subscriber)) {
      yield* changes;
      await session.wait(IDLE_WAIT_TIMEOUT);
    }
  }

  /**
   * Returns the first report of a watch, with all its entries. The feed may lag behind the list, and would then repeat
   * or undo what the list has. So the report waits for a later read of the feed, and includes the changes up to that
   * read.
   */
  async #initialSync(
    feed: BucketFeed,
    subscriber: FeedSubscriber<KeyChange>,
  ): Promise<KvChange[] | undefined> {
    const { prefix, exact, session: { signal } } = subscriber;
    // Wait for the running read before listing, because that read may omit the keys of this watch.
    await untilAborted(feed.currentRead(), signal);
    if (feed.take(subscriber) === undefined) return undefined;
    const entries = new Map<string, KvEntry>();
    const listedEntries = exact
      ? [await this.#store.get(prefix, { signal })]
      : this.#store.list(prefix, { signal });
    for await (const entry of listedEntries) if (entry !== undefined) entries.set(entry.key, entry);
    await untilAborted(feed.nextRead(), signal);
    const changes = feed.take(subscriber);
    for (const change of changes ?? []) {
      if (change.type === "delete") entries.delete(change.key);
      else entries.set(change.entry.key, change.entry);
    }
    return changes && [{ type: "sync", entries: [...entries.values()].sort((a, b) => byUtf8(a.key, b.key)) }];
  }

  /** Adds a watch to the feed of its bucket, and starts that feed if it is new. */
  #joinFeed(subscriber: FeedSubscriber<KeyChange>): BucketFeed {
    const bucket = bucketOf(subscriber.prefix);
    const feed = this.#feedsByBucket.get(bucket) ?? new BucketFeed(bucket, this.#clock);
    feed.add(subscriber);
    if (this.#feedsByBucket.has(bucket)) return feed;
    this.#feedsByBucket.set(feed.bucket, feed);
    feed.signal.addEventListener("abort", () => this.#feedsByBucket.delete(feed.bucket));
    this.#readChanges(feed).then(() => feed.end(), (error) => feed.end({ error }));
    return feed;
  }
}
