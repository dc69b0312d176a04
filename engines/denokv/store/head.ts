/**
 * The head entry: the one entry that every commit checks and writes. It begins with the latest version, because a
 * versionstamp of Deno KV is too long for a number. A list of recent changes follows, so that a watch reads only what
 * has changed. A stored head entry may lack the list.
 *
 * @module
 */

import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { bucketOf } from "../../../os/store/kv.ts";
import type { Versioned } from "../../../os/store/driver.ts";

/**
 * The bytes that the head entry may use for changed keys and for changed buckets. They are limited because Deno Deploy
 * bills a write by the KiB.
 */
const HEAD_CAPACITY = { keys: 550, buckets: 350 };

/** A key or a bucket, and the version of its last change. */
export type RecentChange = readonly [name: string, version: number];

/** The content of the head entry, which every commit updates: the latest version, and the recent changes. */
export interface DenoKvHead {
  /** The latest version that has been given to a write. */
  readonly version: number;
  /** Every change after this version is in `keys` or in `buckets`. */
  readonly since: number;
  /** The most recently changed keys, newest first. */
  readonly keys: readonly RecentChange[];
  /** The buckets of the changes that do not fit into `keys`, newest first. */
  readonly buckets: readonly RecentChange[];
  /** The version of the last page of the change log. @default {unknown} */
  readonly logged?: number | undefined;
}

/** Decodes the head entry. */
export function decodeHead({ version, data }: Pick<Versioned, "version" | "data">): DenoKvHead {
  if (data === undefined || data.length === 0) return { version, since: version, keys: [], buckets: [] };
  return { ...JSON.parse(text(data)), version };
}

/** Encodes the part of the head entry that follows the version. */
export function encodeHead({ since, keys, buckets, logged }: DenoKvHead): Uint8Array {
  return utf8(JSON.stringify({ since, keys, buckets, logged }));
}

/** Returns the head entry after a commit that changes these keys, and whose last write has `version`. */
export function advanceHead(head: DenoKvHead, changed: Iterable<string>, version: number): DenoKvHead {
  const keys = splitAtCapacity(
    [...Array.from(changed, (key): RecentChange => [key, version]).reverse(), ...head.keys],
    HEAD_CAPACITY.keys,
  );
  const displacedChanges = keys.dropped.map(([key, version]): RecentChange => [bucketOf(key), version]);
  const buckets = splitAtCapacity([...displacedChanges, ...head.buckets], HEAD_CAPACITY.buckets);
  return { version, since: buckets.dropped[0]?.[1] ?? head.since, keys: keys.kept, buckets: buckets.kept };
}

/**
 * Returns the keys with a prefix that have changed after the version `seen`, oldest first. Returns `undefined` if the
 * head entry does not list them all.
 */
export function changedKeysFromHead(head: DenoKvHead, prefix: string, seen: number): string[] | undefined {
  // `seen` may be ahead of the head entry, because the version goes back if the database is restored from a backup.
  if (seen < head.since || seen > head.version) return undefined;
  const unseenNamesIn = (changes: readonly RecentChange[]): string[] =>
    changes.filter(([, version]) => version > seen).map(([name]) => name);
  const watchedBucket = bucketOf(prefix);
  const overlapsWatch = (bucket: string): boolean => bucket === watchedBucket || bucket.startsWith(prefix);
  if (unseenNamesIn(head.buckets).some(overlapsWatch)) return undefined;
  return unseenNamesIn(head.keys).filter((key) => key.startsWith(prefix)).reverse();
}

/**
 * Takes the newest change of each name, and splits the list into the changes that fit into `capacity` bytes and those
 * that do not.
 */
function splitAtCapacity(
  changes: readonly RecentChange[],
  capacity: number,
): Record<"kept" | "dropped", RecentChange[]> {
  const keptChanges: RecentChange[] = [];
  const droppedChanges: RecentChange[] = [];
  let size = 0;
  for (const [newest] of Map.groupBy(changes, ([name]) => name).values()) {
    size += utf8(`${JSON.stringify(newest)},`).length;
    (size <= capacity ? keptChanges : droppedChanges).push(newest!);
  }
  return { kept: keptChanges, dropped: droppedChanges };
}
