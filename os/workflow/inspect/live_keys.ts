/**
 * Finds the due keys of the runs that have not ended. The keys of ended runs lie between them, for earlier releases.
 *
 * @module
 */

import type { KvEntry } from "../../store/kv.ts";
import { endedAmong } from "../run/due_runs.ts";
import { saysEnded } from "../store/head.ts";
import type { RunStore } from "../store/run_store.ts";

/** The most keys, and the most heads, that are read at a time. */
const PAGE = { keys: 1_000, heads: 100 } as const;

/** Options of {@link liveDueKeys}. */
export interface LiveKeysOptions {
  /** The time before which the runs must have become due. */
  readonly before: number;
  /** The most keys to return. */
  readonly limit: number;
  /** The most heads to read. Further runs count as live unless their keys say otherwise. @default {Infinity} */
  readonly mostRead?: number;
  /** As the option of a store. */
  readonly poll?: boolean;
}

/** Returns the keys of the live runs that have been due for longest. */
export async function liveDueKeys(
  runs: RunStore,
  { before, limit, mostRead = Infinity, poll }: LiveKeysOptions,
): Promise<KvEntry[]> {
  const { keys } = runs;
  const live: KvEntry[] = [];
  let after: string | undefined;
  for (let size = Math.min(limit, PAGE.keys), read = 0;; size = Math.min(4 * size, PAGE.keys)) {
    const page = await runs.list(keys.of("due"), { after, before: keys.due(before), limit: size, poll });
    const unsaid = page.filter(({ value }) => !saysEnded(value));
    for (let at = 0; at < unsaid.length && live.length < limit; at += PAGE.heads) {
      const some = unsaid.slice(at, at + PAGE.heads);
      const ended = await endedAmong(runs, some.slice(0, Math.max(0, mostRead - read)));
      read += some.length;
      live.push(...some.filter((entry) => !ended.has(entry)));
    }
    if (live.length >= limit || page.length < size) return live.slice(0, limit);
    after = page.at(-1)!.key;
  }
}
