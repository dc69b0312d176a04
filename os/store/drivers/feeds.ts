/**
 * Lets any number of watches share a few connections, for servers that need one connection for each watched range of
 * keys. A feed is one such stream of changes.
 *
 * @module
 */

import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { bucketOf } from "../kv.ts";
import { ChangeFeed, type FeedSubscriber } from "../internal/change_feed.ts";
import { WatchSession } from "../internal/watches.ts";

/**
 * Once a store has `bucket` feeds, each new feed covers a whole bucket. Once it has `store` feeds, a new feed covers
 * the whole store.
 */
const WIDENING_THRESHOLDS = { bucket: 8, store: 32 } as const;
/** The timeout for a wait for changes, in ms. Its value does not matter, because the wait is simply repeated. */
const IDLE_WAIT_TIMEOUT = 600_000;

/** A change of a key. */
interface KeyedChange {
  readonly key: string;
}

/**
 * Opens a feed of the changes to the keys with a prefix. It first yields an empty batch, as soon as no change can be
 * missed any more. It ends or throws if it is interrupted.
 */
export type OpenFeed<T> = (prefix: string, signal: AbortSignal) => AsyncIterable<readonly T[]>;

/** One watch's subscription to a feed. It lasts until the signal passed to {@link SharedChangeFeeds.join} is aborted. */
export interface FeedSubscription<T> {
  /**
   * Returns the latest change of each key since the previous call, oldest first. Returns `undefined` if the feed was
   * interrupted.
   */
  take(): T[] | undefined;
  /** Interrupts the feed for all its watches. */
  interrupt(): void;
}

/** The feed of the keys with one prefix. */
class RangeFeed<T> extends ChangeFeed<T> {
  /** Resolves as soon as no change can be missed any more. */
  readonly ready = Promise.withResolvers<void>();
}

/** The change feeds of one store, which its watches share. */
export class SharedChangeFeeds<T extends KeyedChange> {
  readonly #openFeed: OpenFeed<T>;
  readonly #usesSingleFeed: boolean;
  readonly #feedsByRange = new Map<string, RangeFeed<T>>();

  /** @param options `single`: whether all watches share one feed of the whole store. */
  constructor(open: OpenFeed<T>, options: { readonly single?: boolean } = {}) {
    this.#openFeed = open;
    this.#usesSingleFeed = options.single ?? false;
  }

  /** The number of running watches. */
  get watches(): number {
    return [...this.#feedsByRange.values()].reduce((sum, { size }) => sum + size, 0);
  }

  /**
   * Subscribes to the changes under a prefix. Resolves as soon as no change can be missed any more.
   *
   * @param session `wake` is called after changes, and after an interruption.
   */
  async join(prefix: string, session: FeedSubscriber<T>["session"]): Promise<FeedSubscription<T>> {
    const subscriber: FeedSubscriber<T> = { prefix, exact: false, session, changes: new Map() };
    const ranges = this.#rangesFor(prefix);
    for (;;) {
      try {
        return await this.#subscribe(ranges.shift()!, subscriber);
      } catch (error) {
        // If access is denied, try the next range, because an account may be limited to some keys.
        if (failureOf(error) !== "denied" || ranges.length === 0) throw error;
      }
    }
  }

  /** Yields the keys that change, as `Backend.changes` requires. */
  async *keys(
    prefix: string,
    { signal, clock }: { readonly signal: AbortSignal; readonly clock: Clock },
  ): AsyncGenerator<string | undefined, void> {
    const session = new WatchSession(clock, signal);
    const subscription = await this.join(prefix, session);
    yield undefined;
    for (;;) {
      await session.wait(IDLE_WAIT_TIMEOUT);
      const changes = subscription.take();
      if (changes === undefined) {
        throw new MuonError("unavailable", "The watch was interrupted", { id: "muon.kv" });
      }
      for (const { key } of changes) yield key;
    }
  }

  /** Returns the prefixes of the feeds that could serve a watch, the best first. */
  #rangesFor(prefix: string): string[] {
    if (this.#usesSingleFeed) return [""];
    const { size } = this.#feedsByRange;
    const bucket = bucketOf(prefix) === "" ? prefix : `${bucketOf(prefix)}/`;
    const existingRanges = [...this.#feedsByRange.keys()].filter((range) => prefix.startsWith(range));
    const widerRanges = size >= WIDENING_THRESHOLDS.store
      ? ["", bucket]
      : size >= WIDENING_THRESHOLDS.bucket
      ? [bucket]
      : [];
    return [...new Set([...existingRanges, ...widerRanges, prefix])];
  }

  async #subscribe(range: string, subscriber: FeedSubscriber<T>): Promise<FeedSubscription<T>> {
    const { signal } = subscriber.session;
    signal.throwIfAborted();
    const feed = this.#feedsByRange.get(range) ?? this.#start(range);
    feed.add(subscriber);
    await untilAborted(feed.ready.promise, signal);
    return { take: () => feed.take(subscriber), interrupt: () => feed.end() };
  }

  #start(range: string): RangeFeed<T> {
    const feed = new RangeFeed<T>(({ key }) => key);
    this.#feedsByRange.set(range, feed);
    feed.signal.addEventListener("abort", () => this.#feedsByRange.delete(range));
    // If the feed fails after it was ready, only interrupt it. The watches then start again, and report the failure if
    // it persists.
    this.#distributeChanges(range, feed).then(feed.ready.resolve, feed.ready.reject).finally(() =>
      feed.end()
    );
    return feed;
  }

  async #distributeChanges(range: string, feed: RangeFeed<T>): Promise<void> {
    for await (const batch of this.#openFeed(range, feed.signal)) {
      feed.ready.resolve();
      feed.distribute(batch);
    }
  }
}
