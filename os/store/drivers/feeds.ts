/**
 * Lets any number of watches share a few connections, for servers that need one for each range of keys.
 *
 * @module
 */

import { failureOf } from "../../../runtime/engine_support/errors.ts";
import { MuonError } from "../../../runtime/model/errors.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import { bucketOf } from "../kv.ts";
import { WatchSession } from "../watches.ts";

/** With so many feeds, the next one is for a whole bucket, and then for the whole store. */
const WIDER = { bucket: 8, store: 32 } as const;
/** The longest wait for a change, in ms. Any time would do. */
const IDLE = 600_000;

/** A change of a key. */
interface Keyed {
  readonly key: string;
}

/**
 * Yields no changes as soon as none can be missed, and then the changes of the keys with a prefix. Ends or throws after
 * an interruption.
 */
export type OpenFeed<T> = (prefix: string, signal: AbortSignal) => AsyncIterable<readonly T[]>;

/** One watch's share of a feed. It lasts until the signal of {@link Feeds.join} is aborted. */
export interface Share<T> {
  /** Returns the last change of each key since the last call, oldest first, or `undefined` after an interruption. */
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

/** The feeds of one store. */
export class Feeds<T extends Keyed> {
  readonly #open: OpenFeed<T>;
  readonly #single: boolean;
  readonly #feeds = new Map<string, Feed<T>>();

  /** @param how `single`: all watches share one feed of the whole store. */
  constructor(open: OpenFeed<T>, how: { readonly single?: boolean } = {}) {
    this.#open = open;
    this.#single = how.single ?? false;
  }

  /** Number of watches. */
  get watches(): number {
    return [...this.#feeds.values()].reduce((sum, { readers }) => sum + readers.size, 0);
  }

  /**
   * Collects the changes under a prefix. Resolves as soon as none can be missed.
   *
   * @param watch `wake` is called after changes, and after an interruption.
   */
  async join(
    prefix: string,
    watch: { readonly wake: () => void; readonly signal: AbortSignal },
  ): Promise<Share<T>> {
    const reader: Reader<T> = { prefix, changes: new Map(), wake: watch.wake };
    const ranges = this.#rangesFor(prefix);
    for (;;) {
      try {
        return await this.#read(ranges.shift()!, { reader, signal: watch.signal });
      } catch (error) {
        // An account may be limited to some keys.
        if (failureOf(error) !== "denied" || ranges.length === 0) throw error;
      }
    }
  }

  /** Yields the keys that change, as `Backend.changes` does. */
  async *keys(
    prefix: string,
    { signal, clock }: { readonly signal: AbortSignal; readonly clock: Clock },
  ): AsyncGenerator<string | undefined, void> {
    const session = new WatchSession(clock, signal);
    const share = await this.join(prefix, session);
    yield undefined;
    for (;;) {
      await session.wait(IDLE);
      const changes = share.take();
      if (changes === undefined) {
        throw new MuonError("unavailable", "The watch was interrupted", { id: "muon.kv" });
      }
      for (const { key } of changes) yield key;
    }
  }

  /** Returns the prefixes of the feeds that can serve a watch, the best first. */
  #rangesFor(prefix: string): string[] {
    if (this.#single) return [""];
    const { size } = this.#feeds;
    const bucket = bucketOf(prefix) === "" ? prefix : `${bucketOf(prefix)}/`;
    const existing = [...this.#feeds.keys()].filter((range) => prefix.startsWith(range));
    const wider = size >= WIDER.store ? ["", bucket] : size >= WIDER.bucket ? [bucket] : [];
    return [...new Set([...existing, ...wider, prefix])];
  }

  async #read(
    range: string,
    { reader, signal }: { readonly reader: Reader<T>; readonly signal: AbortSignal },
  ): Promise<Share<T>> {
    signal.throwIfAborted();
    const { readers, ready, end } = this.#feeds.get(range) ?? this.#start(range);
    const leave = (): void => {
      readers.delete(reader);
      if (readers.size === 0) end.abort();
    };
    readers.add(reader);
    signal.addEventListener("abort", leave, { once: true });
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
    this.#feeds.set(range, feed);
    feed.end.signal.addEventListener("abort", () => {
      this.#feeds.delete(range);
      for (const { wake } of feed.readers) wake();
    });
    // After the start, a failure is an interruption: the watches start again, and then report it if it lasts.
    this.#pass(range, feed).then(feed.ready.resolve, feed.ready.reject).finally(() => feed.end.abort());
    return feed;
  }

  async #pass(range: string, { readers, ready, end }: Feed<T>): Promise<void> {
    for await (const batch of this.#open(range, end.signal)) {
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
