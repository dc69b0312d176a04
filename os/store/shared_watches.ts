/**
 * Lets the watches of a bucket share one read of its changes, for stores that announce only that something has changed.
 *
 * @module
 */

import type { Clock } from "../../runtime/system/clock.ts";
import { untilAborted } from "../../runtime/util/async.ts";
import { BucketFeed, type Subscriber } from "./bucket_feed.ts";
import { bucketOf, byUtf8, type Kv, type KvChange, type KvEntry, type KvWatchOptions } from "./kv.ts";
import type { WatchSession } from "./watches.ts";

/** The longest wait for a change, in ms. Any time would do. */
const IDLE = 600_000;

/** Reads the changes of a bucket, at once and after each wait of the feed. Returns if it may have missed a change. */
export type ReadChanges = (feed: BucketFeed) => Promise<void>;

/** The feeds of one store, and the watches on them. */
export class SharedWatches {
  readonly #store: Pick<Kv, "get" | "list">;
  readonly #clock: Clock;
  readonly #readChanges: ReadChanges;
  readonly #feeds = new Map<string, BucketFeed>();

  constructor(store: Pick<Kv, "get" | "list">, clock: Clock, readChanges: ReadChanges) {
    this.#store = store;
    this.#clock = clock;
    this.#readChanges = readChanges;
  }

  /** Whether no watch runs. */
  get isIdle(): boolean {
    return this.#feeds.size === 0;
  }

  /** Lets the changes of a bucket be read, or those of all buckets. */
  readonly wake = (bucket?: string): void => {
    // A prefix without a bucket may cover any bucket.
    for (const name of bucket === undefined ? this.#feeds.keys() : [bucket, ""]) {
      this.#feeds.get(name)?.wake();
    }
  };

  /** Reports the entries with a prefix, and then their changes. Returns if it may have missed a change. */
  async *follow(
    prefix: string,
    session: WatchSession,
    { exact = false }: KvWatchOptions = {},
  ): AsyncGenerator<KvChange, void> {
    const subscriber: Subscriber = { prefix, exact, session, changes: new Map() };
    const feed = this.#join(subscriber);
    let changes = await this.#sync(feed, subscriber);
    for (; changes !== undefined; changes = feed.take(subscriber)) {
      yield* changes;
      await session.wait(IDLE);
    }
  }

  /**
   * Returns the first report of a watch. The feed may be behind the list, and would then repeat or undo what the list has. So the
   * report waits for a later read of the feed, and includes the changes up to there.
   */
  async #sync(feed: BucketFeed, subscriber: Subscriber): Promise<KvChange[] | undefined> {
    const { prefix, exact, session: { signal } } = subscriber;
    // A read that is on its way may leave out the keys of this watch, so the list must be newer than that read.
    await untilAborted(feed.currentRead(), signal);
    if (feed.take(subscriber) === undefined) return undefined;
    const entries = new Map<string, KvEntry>();
    const found = exact ? [await this.#store.get(prefix, { signal })] : this.#store.list(prefix, { signal });
    for await (const entry of found) if (entry !== undefined) entries.set(entry.key, entry);
    await untilAborted(feed.nextRead(), signal);
    const changes = feed.take(subscriber);
    for (const change of changes ?? []) {
      if (change.type === "delete") entries.delete(change.key);
      else entries.set(change.entry.key, change.entry);
    }
    return changes && [{ type: "sync", entries: [...entries.values()].sort((a, b) => byUtf8(a.key, b.key)) }];
  }

  /** Adds a watch to the feed of its bucket, and starts that feed if it is new. */
  #join(subscriber: Subscriber): BucketFeed {
    const bucket = bucketOf(subscriber.prefix);
    const feed = this.#feeds.get(bucket) ?? new BucketFeed(bucket, this.#clock);
    feed.add(subscriber);
    if (this.#feeds.has(bucket)) return feed;
    this.#feeds.set(feed.bucket, feed);
    feed.signal.addEventListener("abort", () => this.#feeds.delete(feed.bucket));
    this.#readChanges(feed).then(() => feed.end(), (error) => feed.end({ error }));
    return feed;
  }
}
