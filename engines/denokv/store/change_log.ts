/**
 * The log of changed keys that do not fit into the head entry. Without the log, a burst of writes would make every
 * watch of their bucket read all its entries again. The log may have gaps, where a commit had no room for a page, or
 * came from dc387ef8 or before.
 *
 * @module
 */

import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import type { Versioned } from "../../../os/store/driver.ts";
import type { DenoKvHead } from "./head.ts";

/**
 * One page of the change log. It lists every key that has changed after the version `since`, up to the page's own
 * version.
 */
interface LogPage {
  readonly since: number;
  readonly keys: readonly string[];
}

/** The head entry of a commit, with the page that the same commit adds to the change log. */
export interface HeadWithLogPage extends DenoKvHead {
  /** The encoded page. @default {the commit adds no page} */
  readonly page?: Uint8Array;
}

/**
 * Adds a log page to the next head entry, if that entry drops a changed key that no page lists yet.
 *
 * @param commit `changed`: the keys that the commit changes. `room`: how many bytes the commit has left for a page.
 */
export function withChangeLogPage(
  previous: DenoKvHead,
  next: DenoKvHead,
  { changed, room }: { readonly changed: Iterable<string>; readonly room: number },
): HeadWithLogPage {
  const since = Math.max(previous.logged ?? 0, allKeysListedSince(previous));
  if (allKeysListedSince(next) <= since) return { ...next, logged: previous.logged };
  const keys = [...keysAfter(previous, since), ...changed];
  const page = utf8(JSON.stringify({ since, keys } satisfies LogPage));
  return page.length > room ? next : { ...next, logged: next.version, page };
}

/**
 * Returns the keys that have changed after the version `seen`, and possibly others. Returns `undefined` if the log has
 * a gap.
 *
 * @param pages The log pages after that version, oldest first.
 */
export function changedKeysFromLog(
  pages: readonly Versioned[],
  head: DenoKvHead,
  seen: number,
): string[] | undefined {
  const keys = keysAfter(head, seen);
  let coveredVersion = seen;
  for (const { data, version } of pages) {
    const page: LogPage = JSON.parse(text(data!));
    if (page.since > coveredVersion) return undefined;
    keys.push(...page.keys);
    coveredVersion = version;
  }
  return allKeysListedSince(head) <= coveredVersion ? keys : undefined;
}

/** Returns the version after which a head entry lists every changed key. */
function allKeysListedSince({ since, buckets }: DenoKvHead): number {
  return buckets[0]?.[1] ?? since;
}

function keysAfter({ keys }: DenoKvHead, seen: number): string[] {
  return keys.filter(([, version]) => version > seen).map(([key]) => key);
}
