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

interface Reader<T> {
  readonly prefix: string;
  readonly changes: Map<string, T>;
  readonly wake: () => void;
}

interface Feed<T> {
  readonly readers: Set<Reader<T>>;
  readonly ready: PromiseWithResolvers<void>;
  readonly end: AbortController;
}

/** The change feeds of one store, which its watches share. */
export class SharedChangeFeeds<T extends KeyedChange> {
  readonly #openFeed: OpenFeed<T>;
  readonly #usesSingleFeed: boolean;
  readonly #feedsByRange = new Map<string, Feed<T>>();

  /** @param options `single`: whether all watches share one feed of the whole store. */
  constructor(open: OpenFeed<T>, options: { readonly single?: boolean } = {}) {
    this.#openFeed = open;
    this.#usesSingleFeed = options.single ?? false;
  }

  /** The number of running watches. */
  get watches(): number {
    return [...this.#feedsByRange.values()].reduce((sum, { readers }) => sum + readers.size, 0);
  }

  /**
   * Subscribes to the changes under a prefix. Resolves as soon as no change can be missed any more.
   *
   * @param watch `wake` is called after changes, and after an interruption.
   */
  async join(
    prefix: string,
    watch: { readonly wake: () => void; readonly signal: AbortSignal },
  ): Promise<FeedSubscription<T>> {
    const reader: Reader<T> = { prefix, changes: new Map(), wake: watch.wake };
    const ranges = this.#rangesFor(prefix);
    for (;;) {
      try {
        return await this.#subscribe(ranges.shift()!, { reader, signal: watch.signal });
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

  async #subscribe(
    range: string,
    { reader, signal }: { readonly reader: Reader<T>; readonly signal: AbortSignal },
  ): Promise<FeedSubscription<T>> {
    signal.throwIfAborted();
    const { readers, ready, end } = this.#feedsByRange.get(range) ?? this.#start(range);
    const unsubscribe = (): void => {
      readers.delete(reader);
      if (readers.size === 0) end.abort();
    };
    readers.add(reader);
    signal.addEventListener("abort", unsubscribe, { once: true });
    await untilAborted(ready.promise, signal);
    return {
      take() {
        const changes = [...reader.changes.values()];
        reader.changes.clear();
        return end.signal.aborted ? undefined : changes;
      },
      interrupt: () => end.abort(),
    };
  }

  #start(range: string): Feed<T> {
    const feed: Feed<T> = { readers: new Set(), ready: Promise.withResolvers(), end: new AbortController() };
    this.#feedsByRange.set(range, feed);
    feed.end.signal.addEventListener("abort", () => {
      this.#feedsByRange.delete(range);
      for (const { wake } of feed.readers) wake();
    });
    // If the feed fails after it was ready, only interrupt it. The watches then start again, and report the failure if
    // it persists.
    this.#distributeChanges(range, feed).then(feed.ready.resolve, feed.ready.reject).finally(() =>
      feed.end.abort()
    );
    return feed;
  }

  async #distributeChanges(range: string, { readers, ready, end }: Feed<T>): Promise<void> {
    for await (const batch of this.#openFeed(range, end.signal)) {
      ready.resolve();
      for (const { prefix, changes, wake } of readers) {
        for (const change of batch) {
          if (!change.key.startsWith(prefix)) continue;
          changes.delete(change.key);
          changes.set(change.key, change);
          wake();
        }
      }
    }
  }
}
