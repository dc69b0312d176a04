/**
 * Turns the changes that a store reports into those of a bucket.
 *
 * @module
 */

import type { KvChange, KvEntry } from "../../store/kv.ts";
import type { Change, Entry, ScanOptions } from "../bucket_types.ts";
import type { BucketOptions } from "../bucket_writes.ts";
import type { StoreCall } from "../stores.ts";

/** What a watch needs of its bucket. */
interface WatchedBucket {
  binding(): { readonly options: BucketOptions; readonly call: StoreCall | undefined };
  decodeOrSkip(entry: KvEntry, onInvalid: ScanOptions["onInvalid"]): Promise<Entry<unknown> | undefined>;
}

/** What to watch. */
interface WatchRequest extends ScanOptions {
  /** The beginning of the keys in the store. */
  readonly prefix: string;
  /** Whether only the key that equals the prefix is watched. */
  readonly isExact: boolean;
  readonly signal?: AbortSignal;
}

/** Implements `watch` of a bucket. */
export async function* watchBucket(
  bucket: WatchedBucket,
  request: WatchRequest,
): AsyncGenerator<Change<unknown>, void> {
  const { options: { store }, call } = bucket.binding();
  const signals = [request.signal, call?.signal].filter((signal) => signal !== undefined);
  const wasClosed = store.closed;
  try {
    const kv = await store.use((kv) => Promise.resolve(kv), call);
    const signal = signals.length === 0 ? undefined : AbortSignal.any(signals);
    for await (const change of kv.watch(request.prefix, { signal, exact: request.isExact })) {
      const decodedChange = await decodeChange(bucket, change, request);
      if (decodedChange !== undefined) yield decodedChange;
    }
  } catch (error) {
    // Ignore the error if the store was closed while the watch was starting. Closing ends a running watch without an
    // error, so it should end this one in the same way.
    if (wasClosed || !store.closed) throw error;
  }
}

async function decodeChange(
  bucket: WatchedBucket,
  change: KvChange,
  { prefix, isExact, onInvalid }: WatchRequest,
): Promise<Change<unknown> | undefined> {
  const { name, store } = bucket.binding().options;
  // When one key is watched, filter out the longer keys that have it as their prefix.
  const isWatched = (key: string): boolean => !isExact || key === prefix;
  if (change.type === "sync") {
    const entries: Entry<unknown>[] = [];
    for (const storedEntry of change.entries.filter(({ key }) => isWatched(key))) {
      const entry = await bucket.decodeOrSkip(storedEntry, onInvalid);
      if (entry !== undefined) entries.push(entry);
      await store.loop.next();
    }
    return { type: "sync", entries };
  }
  if (!isWatched(change.type === "set" ? change.entry.key : change.key)) return undefined;
  if (change.type === "delete") return { type: "delete", key: change.key.slice(name.length + 1) };
  const entry = await bucket.decodeOrSkip(change.entry, onInvalid);
  return entry && { type: "set", entry };
}
