/**
 * The changed keys for which the head has no room. Without them, a burst of writes would make every watch of their bucket read
 * again. The log may have gaps, because earlier releases do not write it.
 *
 * @module
 */

import { text, utf8 } from "../../../../runtime/util/bytes.ts";
import type { Versioned } from "../../versioned.ts";
import type { Head } from "./head.ts";

/** Names every key that has changed after the version `since`, up to the version of the page. */
interface LogPage {
  readonly since: number;
  readonly keys: readonly string[];
}

/** The head of a commit, and the page that the same commit adds to the log. */
export interface LoggedHead extends Head {
  /** Its bytes. @default {the commit adds no page} */
  readonly page?: Uint8Array;
}

/**
 * Adds a page to the next head, if that head drops a key which no page has.
 *
 * @param commit The keys that the commit changes, and how many bytes it has left for a page.
 */
export function withLog(
  before: Head,
  next: Head,
  { changed, room }: { readonly changed: Iterable<string>; readonly room: number },
): LoggedHead {
  const since = Math.max(before.logged ?? 0, namedSince(before));
  if (namedSince(next) <= since) return { ...next, logged: before.logged };
  const keys = [...keysAfter(before, since), ...changed];
  const page = utf8(JSON.stringify({ since, keys } satisfies LogPage));
  return page.length > room ? next : { ...next, logged: next.version, page };
}

/**
 * Returns the keys that have changed after the version `seen`, and maybe others; `undefined`: the log has a gap.
 *
 * @param pages The pages after that version, oldest first.
 */
export function loggedKeys(pages: readonly Versioned[], head: Head, seen: number): string[] | undefined {
  const keys = keysAfter(head, seen);
  let covered = seen;
  for (const { data, version } of pages) {
    const page: LogPage = JSON.parse(text(data!));
    if (page.since > covered) return undefined;
    keys.push(...page.keys);
    covered = version;
  }
  return namedSince(head) <= covered ? keys : undefined;
}

/** Returns the version after which a head names every changed key. */
function namedSince({ since, buckets }: Head): number {
  return buckets[0]?.[1] ?? since;
}

function keysAfter({ keys }: Head, seen: number): string[] {
  return keys.filter(([, version]) => version > seen).map(([key]) => key);
}
