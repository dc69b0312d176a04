/**
 * Distributes each change of a store to the watches of its key. The watches of other keys cost neither a request nor a
 * comparison.
 *
 * @module
 */

import type { WatchSession } from "./watches.ts";

/** A watch that is subscribed to a {@link ChangeFeed}. */
export interface FeedSubscriber<T> {
  /** The prefix of the watched keys. */
  readonly prefix: string;
  /** Whether only the key that equals the prefix is watched. */
  readonly exact: boolean;
  /** The watch's session, which is woken after changes. The watch leaves the feed when this session ends. */
  readonly session: Pick<WatchSession, "signal" | "wake">;
  /** The latest change of each key that the watch has not consumed yet, oldest first. */
  readonly changes: Map<string, T>;
}

/** Connects one stream of changes to the watches that share it. The feed ends when its last watch leaves. */
export class ChangeFeed<T> {
  readonly #endController = new AbortController();
  /** Aborted when the feed has ended. */
  readonly signal: AbortSignal = this.#endController.signal;
  readonly #keyOf: (change: T) => string;
  readonly #maxBacklog: number;
  /** The subscribed watches, by prefix. */
  readonly #subscribersByPrefix = new Map<string, Set<FeedSubscriber<T>>>();
  /**
   * The lengths of all prefixes that have been watched, so that the watches of a key can be looked up by its
   * beginnings.
   */
  readonly #prefixLengths = new Set<number>();
  #size = 0;
  #failure: { readonly error: unknown } | undefined;

  /** @param maxBacklog A watch that has this many unconsumed changed keys is removed, and must start again. */
  constructor(keyOf: (change: T) => string, maxBacklog = Infinity) {
    this.#keyOf = keyOf;
    this.#maxBacklog = maxBacklog;
  }

  /** The number of subscribed watches. */
  get size(): number {
    return this.#size;
  }

  /** Whether a key is watched, so that its value must be read. */
  readonly wants = (key: string): boolean => this.#subscribersOf(key).length > 0;

  /** Returns the prefixes that are currently watched, or `undefined` if there are more than `limit`. */
  watched(limit: number): Pick<FeedSubscriber<T>, "prefix" | "exact">[] | undefined {
    if (this.#subscribersByPrefix.size > limit) return undefined;
    return Array.from(
      this.#subscribersByPrefix,
      ([prefix, group]) => ({ prefix, exact: [...group].every(({ exact }) => exact) }),
    );
  }

  /** Subscribes a watch, and collects its changes until its session ends. */
  add(subscriber: FeedSubscriber<T>): void {
    const { prefix, session } = subscriber;
    this.#prefixLengths.add(prefix.length);
    this.#subscribersByPrefix.set(
      prefix,
      (this.#subscribersByPrefix.get(prefix) ?? new Set()).add(subscriber),
    );
    this.#size++;
    session.signal.addEventListener("abort", () => this.#removeSubscriber(subscriber));
  }

  /** Gives each change to the watches of its key, and wakes them. */
  distribute(changes: readonly T[]): void {
    const backlogs = new Map<FeedSubscriber<T>, number>();
    for (const change of changes) {
      const key = this.#keyOf(change);
      for (const subscriber of this.#subscribersOf(key)) {
        if (!backlogs.has(subscriber)) backlogs.set(subscriber, subscriber.changes.size);
        subscriber.changes.delete(key);
        subscriber.changes.set(key, change);
      }
    }
    for (const [subscriber, backlog] of backlogs) {
      if (backlog >= this.#maxBacklog) this.#removeSubscriber(subscriber);
      subscriber.session.wake();
    }
  }

  /**
   * Returns and clears the changes collected for a watch, or `undefined` if the watch may have missed a change. If an
   * error has ended the feed, throws that error.
   */
  take(subscriber: FeedSubscriber<T>): T[] | undefined {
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
    for (const group of this.#subscribersByPrefix.values()) for (const { session } of group) session.wake();
  }

  #removeSubscriber(subscriber: FeedSubscriber<T>): void {
    const group = this.#subscribersByPrefix.get(subscriber.prefix);
    subscriber.changes.clear();
    if (group?.delete(subscriber)) this.#size--;
    if (group?.size === 0) this.#subscribersByPrefix.delete(subscriber.prefix);
    if (this.#size === 0) this.end();
  }

  #subscribersOf(key: string): FeedSubscriber<T>[] {
    const subscribers: FeedSubscriber<T>[] = [];
    for (const length of this.#prefixLengths) {
      if (length > key.length) continue;
      for (const subscriber of this.#subscribersByPrefix.get(key.slice(0, length)) ?? []) {
        if (!subscriber.exact || length === key.length) subscribers.push(subscriber);
      }
    }
    return subscribers;
  }
}
