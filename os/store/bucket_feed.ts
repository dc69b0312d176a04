/**
 * Gives each change of a bucket to the watches of its key. The other watches cost neither a request nor a comparison.
 *
 * @module
 */

import type { Clock } from "../../runtime/system/clock.ts";
import type { KvChange } from "./kv.ts";
import { WatchSession } from "./watches.ts";

/** A watch that has not taken the changes of so many keys gets no further read, and begins again. */
const BACKLOG = 100_000;

/** A change of one key. */
export type KeyChange = Exclude<KvChange, { readonly type: "sync" }>;

/** A watch on a {@link BucketFeed}. */
export interface Subscriber {
  /** What its keys begin with. */
  readonly prefix: string;
  /** Whether it wants only the key that equals its prefix. */
  readonly exact: boolean;
  /** Is woken after changes. The watch leaves the feed when this session ends. */
  readonly session: WatchSession;
  /** The last change of each key that it has not taken yet, oldest first. */
  readonly changes: Map<string, KeyChange>;
}

/** Stands between the loop that reads the changes of a bucket and its watches. It ends with the last watch. */
export class BucketFeed {
  readonly bucket: string;
  /** Aborted when the feed has ended. */
  readonly signal: AbortSignal;
  /** Whether {@link BucketFeed.wake} was called since the last read has begun. */
  isWoken = false;
  readonly #ending = new AbortController();
  readonly #session: WatchSession;
  /** By their prefixes. */
  readonly #subscribers = new Map<string, Set<Subscriber>>();
  /** The lengths that those prefixes have had. */
  readonly #lengths = new Set<number>();
  #currentRead: PromiseWithResolvers<void> | undefined;
  #nextRead: PromiseWithResolvers<void> = Promise.withResolvers();
  #failure: { readonly error: unknown } | undefined;

  constructor(bucket: string, clock: Clock) {
    this.bucket = bucket;
    this.signal = this.#ending.signal;
    this.#session = new WatchSession(clock, this.signal);
  }

  /** Asks for a read. */
  readonly wake = (): void => {
    this.isWoken = true;
    this.#session.wake();
  };

  /** Waits for `wake`, but at most `ms`. Throws if the feed has ended. */
  wait(ms: number): Promise<void> {
    return this.#session.wait(ms);
  }

  /** Whether a key is watched, so that its value must be read. */
  readonly wants = (key: string): boolean => this.#subscribersOf(key).length > 0;

  /** Returns what is watched now; `undefined` if there are more than `limit` prefixes. */
  watched(limit: number): Pick<Subscriber, "prefix" | "exact">[] | undefined {
    if (this.#subscribers.size > limit) return undefined;
    return Array.from(
      this.#subscribers,
      ([prefix, group]) => ({ prefix, exact: [...group].every(({ exact }) => exact) }),
    );
  }

  /** Call this before each read asks the store. */
  beginRead(): void {
    this.signal.throwIfAborted();
    this.isWoken = false;
    this.#currentRead = this.#nextRead;
    this.#nextRead = Promise.withResolvers();
  }

  /** Passes on what that read has found. The first read only finds the store's position. */
  endRead(changes: readonly KeyChange[]): void {
    const backlogs = new Map<Subscriber, number>();
    for (const change of changes) {
      const { key } = change.type === "set" ? change.entry : change;
      for (const subscriber of this.#subscribersOf(key)) {
        if (!backlogs.has(subscriber)) backlogs.set(subscriber, subscriber.changes.size);
        subscriber.changes.delete(key);
        subscriber.changes.set(key, change);
      }
    }
    for (const [subscriber, backlog] of backlogs) {
      if (backlog >= BACKLOG) this.#remove(subscriber);
      subscriber.session.wake();
    }
    this.#currentRead!.resolve();
  }

  /** Resolves after the read that has begun last, or else after the first read, or at the end. */
  currentRead(): Promise<void> {
    return (this.#currentRead ?? this.#nextRead).promise;
  }

  /** Resolves after a read that begins after this call, or at the end. */
  nextRead(): Promise<void> {
    this.wake();
    return this.#nextRead.promise;
  }

  /** Collects the changes for a watch, until its session ends. */
  add(subscriber: Subscriber): void {
    const { prefix, session } = subscriber;
    this.#lengths.add(prefix.length);
    this.#subscribers.set(prefix, (this.#subscribers.get(prefix) ?? new Set()).add(subscriber));
    session.signal.addEventListener("abort", () => this.#remove(subscriber));
  }

  /** Returns the changes for a watch; `undefined` if it may have missed one. Throws the error that has ended the feed. */
  take(subscriber: Subscriber): KeyChange[] | undefined {
    if (this.#failure !== undefined) throw this.#failure.error;
    if (this.signal.aborted || !this.#subscribers.get(subscriber.prefix)?.has(subscriber)) return undefined;
    const changes = [...subscriber.changes.values()];
    subscriber.changes.clear();
    return changes;
  }

  /** Interrupts all watches. */
  end(failure?: { readonly error: unknown }): void {
    if (this.signal.aborted) return;
    this.#failure = failure;
    this.#ending.abort();
    this.#currentRead?.resolve();
    this.#nextRead.resolve();
    for (const group of this.#subscribers.values()) for (const { session } of group) session.wake();
  }

  #remove(subscriber: Subscriber): void {
    const group = this.#subscribers.get(subscriber.prefix);
    subscriber.changes.clear();
    group?.delete(subscriber);
    if (group?.size === 0) this.#subscribers.delete(subscriber.prefix);
    if (this.#subscribers.size === 0) this.end();
  }

  #subscribersOf(key: string): Subscriber[] {
    const found: Subscriber[] = [];
    for (const length of this.#lengths) {
      if (length > key.length) continue;
      for (const subscriber of this.#subscribers.get(key.slice(0, length)) ?? []) {
        if (!subscriber.exact || length === key.length) found.push(subscriber);
      }
    }
    return found;
  }
}
