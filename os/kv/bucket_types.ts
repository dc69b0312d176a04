/**
 * The public types of buckets, and the value that deletes an entry.
 *
 * @module
 */

import type { Topic } from "../../runtime/base/model/context.ts";
import type { MuonError } from "../../runtime/base/model/errors.ts";
import type { EventToPublish } from "../outbox/waiting_event.ts";
import type { Fence } from "../store/fence.ts";

/** The result with which the function of {@link Bucket.update} deletes the entry. */
// Use no `unique symbol`, which the compiler widens in the result of an async function.
export const DELETE_ENTRY = /* @__PURE__ */ Symbol.for("muon.deleteEntry") as symbol & {
  readonly deletesEntry: true;
};

/** An entry of a bucket. */
export interface Entry<T> {
  /** The key of the entry. */
  readonly key: string;
  /** The value of the entry. */
  readonly value: T;
  /**
   * A number that changes with each write. Pass it to `set` to write only if nobody else has written the entry
   * meanwhile.
   */
  readonly revision: number;
}

/**
 * What a watch reports. It sends a `sync` with all entries at the start and after an interruption, and then each
 * change.
 */
export type Change<T> =
  | { readonly type: "sync"; readonly entries: readonly Entry<T>[] }
  | { readonly type: "set"; readonly entry: Entry<T> }
  | { readonly type: "delete"; readonly key: string };

/** Options of a write. */
export interface WriteOptions {
  /** Time after which the entry expires, in ms. @default {never} */
  readonly ttl?: number;
  /**
   * If the entry already exists, its expiry time stays unchanged. `ttl` then applies only to a new entry.
   * @default {false; but for an entry that expires, `update` and `set` with a revision need `ttl` or `keepTtl`}
   */
  readonly keepTtl?: boolean;
  /** Writes only if the entry has this revision. With 0, writes only if the entry does not exist. @default {any} */
  readonly revision?: number;
  /** Writes only while this lock is held. The store checks the lock, so that a late write cannot slip through. */
  readonly lease?: Fence;
  /**
   * An event that is published if this write succeeds, and only then, even if this process dies right after it. Create it
   * with `event(topic, event)`.
   */
  readonly publish?: EventToPublish;
}

/** An entry whose value does not fit the schema. Repair it with `set` or `delete`, and pass its `revision`. */
export interface InvalidEntry extends Entry<unknown> {
  /** The value as it is stored, or `undefined` if it is not JSON. */
  readonly value: unknown;
  /** The error that says what does not fit the schema. */
  readonly error: MuonError;
}

/** Options of the methods that read several entries. */
export interface ScanOptions {
  /**
   * Called and awaited for each entry that does not fit the schema, which is then skipped.
   *
   * @default {such an entry ends the iteration with `internal`}
   */
  readonly onInvalid?: (entry: InvalidEntry) => unknown;
}

/** Typed values under keys. Operations reject with `unavailable` if the store cannot be reached. */
export interface Bucket<T> {
  /** Returns a value, or `undefined` if there is none. */
  get(key: string): Promise<T | undefined>;
  /** Returns a value with its revision, or `undefined` if there is none. */
  entry(key: string): Promise<Entry<T> | undefined>;
  /**
   * Writes a value. With a `revision` above 0, it changes the entry as `update` does: it keeps the stored fields that
   * the schema does not know. Otherwise it replaces the entry.
   *
   * @throws {TypeError} If it has the revision of an entry that expires, and neither `ttl` nor `keepTtl`.
   * @throws {MuonError} `aborted`, if `revision` or `lease` does not allow it; `internal`, if the value does not
   * fit the schema, or JSON would change it so that it no longer fits.
   */
  set(key: string, value: T, options?: WriteOptions): Promise<Entry<T>>;
  /**
   * Changes a value with a function, and retries if another writer changed the entry meanwhile. Returns the new value.
   * What the function leaves alone stays as it is stored, including the fields that the schema does not know.
   *
   * @param change Receives the current value, and returns the new one, or `DELETE_ENTRY` to delete the entry. For a
   *   missing entry, it may return `undefined`. May be called several times, so a write, an event or a change of a run in it throws. If it throws, `update` writes nothing, and
   *   rejects with that error.
   * @throws {TypeError} If `change` returns nothing for an existing entry, or if the entry expires and there is neither
   *   `ttl` nor `keepTtl`.
   * @throws {MuonError} `internal`, if the schema would change the new value when it is read.
   *
   * @example
   * ```ts
   * await ctx.use(orders).update(id, (row) => {
   *   if (row?.state !== "open") return row;
   *   return { ...row, state: "paid" };
   * });
   * ```
   */
  update(
    key: string,
    change: (
      value: T | undefined,
    ) => T | typeof DELETE_ENTRY | undefined | Promise<T | typeof DELETE_ENTRY | undefined>,
    options?: Omit<WriteOptions, "revision">,
  ): Promise<T | undefined>;
  /** Deletes an entry. Does nothing if there is none. */
  delete(key: string, options?: Omit<WriteOptions, "ttl" | "keepTtl">): Promise<void>;
  /** Cancels a delayed event, as `ctx.cancelEvent` does. Returns `false` if the event is already published, or unknown. */
  cancelEvent(topic: Pick<Topic, "name"> | string, id: string): Promise<boolean>;
  /**
   * Returns the entries in the order of their keys, except those that this process creates meanwhile. With `after`, it
   * begins after that key.
   */
  list(
    options?: ScanOptions & { readonly prefix?: string; readonly after?: string },
  ): AsyncIterable<Entry<T>>;
  /**
   * Reports an entry, or the entries with a prefix, and then each change, until the signal is aborted. If a key changes
   * several times quickly, it may report only the last change.
   */
  watch(
    which: string | { readonly prefix: string },
    options?: ScanOptions & { readonly signal?: AbortSignal },
  ): AsyncIterable<Change<T>>;
}
