/**
 * The head: the entry that every commit checks and writes. It begins with the last version, because a versionstamp of
 * Deno KV is too long for a number. A list of recent changes follows, so that a watch reads only what has changed.
 * Earlier releases read only the version, and write a head without the list.
 *
 * @module
 */

import { text, utf8 } from "../../../../runtime/util/bytes.ts";
import { bucketOf } from "../../kv.ts";
import type { Versioned } from "../../versioned.ts";

/** The room for keys and for buckets in the head, in bytes. Deno Deploy bills a write by the KiB. */
const ROOM = { keys: 550, buckets: 350 };

/** A key or a bucket, and the version of its last change. */
export type Change = readonly [name: string, version: number];

/** The content of the head. */
export interface Head {
  /** The last version that a write has got. */
  readonly version: number;
  /** Every change after this version is in `keys` or in `buckets`. */
  readonly since: number;
  /** The keys that have changed last, newest first. */
  readonly keys: readonly Change[];
  /** The buckets of the changes for which `keys` has no room, newest first. */
  readonly buckets: readonly Change[];
  /** The version of the log's last page. @default {unknown} */
  readonly logged?: number | undefined;
}

/** Returns the head in an entry. */
export function decodeHead({ version, data }: Pick<Versioned, "version" | "data">): Head {
  if (data === undefined || data.length === 0) return { version, since: version, keys: [], buckets: [] };
  return { ...JSON.parse(text(data)), version };
}

/** Returns the bytes that follow the version. */
export function encodeHead({ since, keys, buckets, logged }: Head): Uint8Array {
  return utf8(JSON.stringify({ since, keys, buckets, logged }));
}

/** Returns the head after a commit that changes some keys, and whose last write has `version`. */
export function advanceHead(head: Head, changed: Iterable<string>, version: number): Head {
  const keys = fit(
    [...Array.from(changed, (key): Change => [key, version]).reverse(), ...head.keys],
    ROOM.keys,
  );
  const displaced = keys.dropped.map(([key, version]): Change => [bucketOf(key), version]);
  const buckets = fit([...displaced, ...head.buckets], ROOM.buckets);
  return { version, since: buckets.dropped[0]?.[1] ?? head.since, keys: keys.kept, buckets: buckets.kept };
}

/** Returns the keys with a prefix that have changed after the version `seen`, oldest first; `undefined`: the head cannot tell. */
export function changedKeys(head: Head, prefix: string, seen: number): string[] | undefined {
  // The version goes back if the database is restored from a backup.
  if (seen < head.since || seen > head.version) return undefined;
  const unseen = (changes: readonly Change[]): string[] =>
    changes.filter(([, version]) => version > seen).map(([name]) => name);
  const watched = bucketOf(prefix);
  const overlaps = (bucket: string): boolean => bucket === watched || bucket.startsWith(prefix);
  if (unseen(head.buckets).some(overlaps)) return undefined;
  return unseen(head.keys).filter((key) => key.startsWith(prefix)).reverse();
}

/** Takes the first change of each name, and splits the result where `room` bytes are full. */
function fit(changes: readonly Change[], room: number): Record<"kept" | "dropped", Change[]> {
  const kept: Change[] = [];
  const dropped: Change[] = [];
  let size = 0;
  for (const [newest] of Map.groupBy(changes, ([name]) => name).values()) {
    size += utf8(`${JSON.stringify(newest)},`).length;
    (size <= room ? kept : dropped).push(newest!);
  }
  return { kept, dropped };
}
