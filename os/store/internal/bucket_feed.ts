/**
 * Distributes each change of a bucket to the watches of its key. The watches of other keys cost neither a request nor a
 * comparison.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { KvChange } from "../kv.ts";
import { WatchSession } from "./watches.ts";

/** A watch that has this many unconsumed changed keys is removed from the feed, and must start again. */
const MAX_BACKLOG_KEYS = 100_000;

/** A change of one key. */
export type KeyChange = Exclude<KvChange, { readonly type: "sync" }>;

/** A watch that is subscribed to a {@link BucketFeed}. */
export interface FeedSubscriber {
  /** The prefix of the watched keys. */
  readonly prefix: string;
  /** Whether only the key that equals the prefix is watched. */
  readonly exact: boolean;
  /** The watch's session, which is woken after changes. The watch leaves the feed when this session ends. */
  readonly session: WatchSession;
  /** The latest change of each key that the watch has not consumed yet, oldest first. */
  readonly changes: Map<string, KeyChange>;
}

/**
 * Connects the loop that reads the changes of a bucket to the bucket's watches. The feed ends when its last watch
 * leaves.
 */
export class BucketFeed {
  readonly bucket: string;
  /** Aborted when the feed has ended. */
  readonly signal: AbortSignal;
  /** Whether {@link BucketFeed.wake} has been called since the last read began. */
  isWoken = false;
  readonly #endController = new AbortController();
  readonly #session: WatchSession;
  /** The subscribed watches, by prefix. */
  readonly #subscribersByPrefix = new Map<string, Set<FeedSubscriber>>();
  /**
   * The lengths of all prefixes that have been watched, so that the watches of a key can be looked up by its
   * beginnings.
   */
  readonly #prefixLengths = new Set<number>();
  #currentRead: PromiseWithResolvers<void> | undefined;
  #nextRead: PromiseWithResolvers<void> = Promise.withResolvers();
  #failure: { readonly error: unknown } | undefined;

  constructor(bucket: string, clock: Clock) {
    this.bucket = bucket;
    this.signal = this.#endController.signal;
    this.#session = new WatchSession(clock, this.signal);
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

  /** Whether a key is watched, so that its value must be read. */
  readonly wants = (key: string): boolean => this.#subscribersOf(key).length > 0;

  /** Returns the prefixes that are currently watched, or `undefined` if there are more than `limit`. */
  watched(limit: number): Pick<FeedSubscriber, "prefix" | "exact">[] | undefined {
    if (this.#subscribersByPrefix.size > limit) return undefined;
    return Array.from(
      this.#subscribersByPrefix,
      ([prefix, group]) => ({ prefix, exact: [...group].every(({ exact }) => exact) }),
    );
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
    const backlogs = new Map<FeedSubscriber, number>();
    for (const change of changes) {
      const { key } = change.type === "set" ? change.entry : change;
      for (const subscriber of this.#subscribersOf(key)) {
        if (!backlogs.has(subscriber)) backlogs.set(subscriber, subscriber.changes.size);
        subscriber.changes.delete(key);
        subscriber.changes.set(key, change);
      }
    }
    for (const [subscriber, backlog] of backlogs) {
      if (backlog >= MAX_BACKLOG_KEYS) this.#removeSubscriber(subscriber);
      subscriber.session.wake();
    }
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

  /** Subscribes a watch, and collects its changes until its session ends. */
  add(subscriber: FeedSubscriber): void {
    const { prefix, session } = subscriber;
    this.#prefixLengths.add(prefix.length);
    this.#subscribersByPrefix.set(
      prefix,
      (this.#subscribersByPrefix.get(prefix) ?? new Set()).add(subscriber),
    );
    session.signal.addEventListener("abort", () => this.#removeSubscriber(subscriber));
  }

  /**
   * Returns and clears the changes collected for a watch, or `undefined` if the watch may have missed a change. If an
   * error has ended the feed, throws that error.
   */
  take(subscriber: FeedSubscriber): KeyChange[] | undefined {
    if (this.#failure !== undefined) throw this.#failure.error;
    if (this.signal.aborted || !this.#subscribersByPrefix.get(subscriber.prefix)?.has(subscriber)) {
      return undefined;
    }
    const changes = [...subscriber.changes.values()];
    subscriber.changes.clear();
    return changes;
  }

  /** Ends the feed, which interrupts all its watches. */
  end(failure?: { readonly error: unknown }): void {
    if (this.signal.aborted) return;
    this.#failure = failure;
    this.#endController.abort();
    this.#currentRead?.resolve();
    this.#nextRead.resolve();
    for (const group of this.#subscribersByPrefix.values()) for (const { session } of group) session.wake();
  }

  #removeSubscriber(subscriber: FeedSubscriber): void {
    const group = this.#subscribersByPrefix.get(subscriber.prefix);
    subscriber.changes.clear();
    group?.delete(subscriber);
    if (group?.size === 0) this.#subscribersByPrefix.delete(subscriber.prefix);
    if (this.#subscribersByPrefix.size === 0) this.end();
  }

  #subscribersOf(key: string): FeedSubscriber[] {
    const subscribers: FeedSubscriber[] = [];
    for (const length of this.#prefixLengths) {
      if (length > key.length) continue;
      for (const subscriber of this.#subscribersByPrefix.get(key.slice(0, length)) ?? []) {
        if (!subscriber.exact || length === key.length) subscribers.push(subscriber);
      }
    }
    return subscribers;
  }
}
