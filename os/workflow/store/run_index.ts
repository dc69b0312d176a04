/**
 * Keeps the index that finds runs by their state and their start. This is a stored format.
 *
 * The commits of a run do not write the index, because nodes of earlier releases would not either. Instead, a node asks the
 * store which heads were written since a stored position, and indexes these. So the index is exact whoever has written
 * them. If the store cannot tell, all heads are compared with the index, and lists search the heads until that is done.
 *
 * @module
 */

import { savesStatements, untilBeat } from "../../../runtime/system/beat.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import { byUtf8, isUnavailable, type KvEntry, type KvStep } from "../../store/kv.ts";
import { type WithWrittenSince, type Writes, WRITTEN_SINCE } from "../../store/written_since.ts";
import { decode, encode } from "../replay/facts.ts";
import { decodeHead, groupOfState, indexValue, type StoredHead } from "./head.ts";
import { type Group, GROUPS, idOf, rankOf } from "./keys.ts";
import { RunStore } from "./run_store.ts";
import { commitEach } from "./shared_commits.ts";

/** How far the index is complete. */
interface Progress {
  /** Each head that was written before this position of the store is indexed. */
  readonly position: string;
  /** That holds only up to the run with this id, because the comparison of all heads goes on. @default {for all runs} */
  readonly compared?: string;
  /** The ids of runs that are left to the next round, although they were written before the position. @default {none} */
  readonly deferred?: readonly string[];
}

/** The value of a key in the order `state`. */
export interface Listed {
  /** The start of the run, from which its key in the order `latest` follows. */
  readonly started: number;
  /** The revision of the head that was indexed. */
  readonly revision: number;
}

/** What the index needs of an engine. */
interface IndexParts {
  readonly runs: RunStore;
  readonly log: Logger;
  readonly system: { readonly clock: Clock };
}

/** With more written heads than this, all heads are compared instead. */
const MOST_WRITTEN = 5_000;
/** How many heads one round compares, and how many runs are indexed at a time. */
const SLICE = 500;
/** A node that changes runs begins a round after this time in ms, or after so many writes. */
const ROUND = { after: 2_000, writes: 5_000 } as const;
/** The pause after a round is at least so many times as long as the store has needed to find the written heads. */
const SPARING = 20;
/** The pause after a failure, in ms. */
const RETRY = 10_000;
/** How often a head may change between its read and the commit of its keys. */
const ATTEMPTS = 8;

/** The index of the runs of one workflow, as one node keeps it. */
export class RunIndex {
  readonly #runs: RunStore;
  readonly #log: Logger;
  readonly #clock: Clock;
  /** Number of the writes that this node has committed since its last round began. */
  #writes = 0;
  /** Ends the pause between two rounds. */
  #pause: AbortController | undefined;
  /** The progress while the workflow has no run. It is not stored, so that an unused store stays empty. */
  #unstored: Progress | undefined;
  #lastRound: Promise<unknown> = Promise.resolve();
  #isComparing = false;
  /** When a round is due even without commits of this node, and before when none should begin, on the steady clock. */
  #next = { latest: -Infinity, earliest: -Infinity };

  constructor({ runs, log, system }: IndexParts) {
    // The commits of the index itself must not count.
    this.#runs = new RunStore(runs.store, runs.keys);
    this.#log = log;
    this.#clock = system.clock;
    runs.onCommit = (writes) => {
      const wasBelow = this.#writes < ROUND.writes;
      if ((this.#writes += writes) >= ROUND.writes && wasBelow) this.#pause?.abort();
    };
  }

  /** Indexes what was written until now, by any node. Returns `false` if the index may still lack runs. */
  async update(): Promise<boolean> {
    try {
      return await this.#isPossible() && await this.#inTurn({ isForList: true });
    } catch (error) {
      // A store that takes no writes can still be searched.
      if (isUnavailable(error)) throw error;
      return false;
    }
  }

  /** Keeps the index close to the heads, so that a list has little left to do. */
  async followUntil(stopping: AbortSignal): Promise<void> {
    const clock = this.#clock;
    stopping.addEventListener("abort", () => this.#pause?.abort());
    for (let isFailing = false; !stopping.aborted;) {
      const began = clock.now();
      try {
        if (!await this.#isPossible()) return;
        const { latest, earliest } = this.#next;
        if (this.#isComparing || began >= (this.#writes > 0 ? earliest : latest)) {
          await this.#inTurn({ isForList: false });
        }
        isFailing = false;
      } catch (error) {
        // The look for due runs reports a store that cannot be reached.
        if (!isFailing && !stopping.aborted && !isUnavailable(error)) {
          this.#log.warn("cannot index runs, so lists search all of them", { error });
        }
        isFailing = true;
      }
      if (stopping.aborted) return;
      const { signal } = this.#pause = new AbortController();
      const pause = isFailing ? RETRY : this.#pauseAfter(began);
      await sleep(clock, pause, { signal, background: true, routine: true }).catch(() => {});
    }
  }

  #pauseAfter(began: number): number {
    const now = this.#clock.now();
    // A comparison takes at most half of the time.
    if (this.#isComparing) return now - began;
    return this.#writes < ROUND.writes
      ? untilBeat(this.#clock, ROUND.after)
      : Math.max(0, this.#next.earliest - now);
  }

  async #isPossible(): Promise<boolean> {
    return await this.#runs.store.use((kv) => Promise.resolve(WRITTEN_SINCE in kv));
  }

  /** A list must not join a round that has begun, because that round may lack the latest writes. */
  #inTurn(options: { readonly isForList: boolean }): Promise<boolean> {
    const round = this.#lastRound.then(() => this.#round(options));
    this.#lastRound = round.catch(() => {});
    return round;
  }

  /** Returns whether the index is complete. Nodes may do this at the same time: each commit depends on the heads. */
  async #round({ isForList }: { readonly isForList: boolean }): Promise<boolean> {
    const runs = this.#runs;
    const stored = await runs.get(runs.keys.progress);
    const before = stored === undefined ? this.#unstored : decode<Progress>(stored.value);
    this.#isComparing = before?.compared !== undefined;
    if (isForList && this.#isComparing) return false;
    this.#writes = 0;
    const { entries, position } = await this.#written(before?.position);
    const written = entries === undefined
      ? []
      : await this.#withDeferred(entries.map(headIn), before?.deferred);
    // Most runs that a node has just begun end soon, and then they need keys only once.
    const young = this.#clock.wall() - ROUND.after;
    const deferred = isForList
      ? []
      : written.filter(({ head }) => head.owner !== undefined && head.started > young)
        .slice(0, SLICE).map(({ id }) => id);
    const isDeferred = new Set(deferred);
    for (let at = 0; at < written.length; at += SLICE) {
      await this.#index(written.slice(at, at + SLICE).filter(({ id }) => !isDeferred.has(id)), {
        trustsLiveKeys: true,
      });
    }
    const from = entries === undefined ? "" : before?.compared;
    const heads = from === undefined ? [] : await this.#compare(from);
    this.#isComparing = heads.length === SLICE;
    const progress: Progress = {
      position,
      ...deferred.length > 0 && { deferred },
      ...this.#isComparing && { compared: heads.at(-1)!.id },
    };
    const hasRuns = stored !== undefined || heads.length > 0 || Boolean(entries?.length);
    this.#unstored = hasRuns ? undefined : progress;
    const hasMoved = from !== undefined || written.length > 0 || before!.deferred !== undefined ||
      (!isForList && position !== before!.position);
    if (hasRuns && hasMoved) {
      const step = { key: runs.keys.progress, value: encode(progress), revision: stored?.revision ?? 0 };
      // After a conflict, another node does the same work, so this node leaves the comparison to it for a while.
      if (await runs.commit([step]) === undefined) this.#isComparing = false;
    }
    if (isForList && this.#isComparing) this.#pause?.abort();
    return progress.compared === undefined;
  }

  async #withDeferred(
    written: readonly StoredHead[],
    deferred: readonly string[] = [],
  ): Promise<StoredHead[]> {
    const known = new Set(written.map(({ id }) => id));
    const others = await Promise.all(
      deferred.filter((id) => !known.has(id)).map((id) => this.#runs.head(id)),
    );
    return [...written, ...others.filter((stored) => stored !== undefined)];
  }

  async #written(since: string | undefined): Promise<Writes> {
    const clock = this.#clock;
    const began = clock.now();
    const query = { prefix: this.#runs.keys.of("run"), since, limit: MOST_WRITTEN };
    const writes = await this.#runs.store.use((kv, options) =>
      (kv as WithWrittenSince)[WRITTEN_SINCE]!(query, options)
    );
    this.#next = {
      latest: savesStatements(clock) ? Infinity : began + writes.askAgainIn,
      earliest: began +
        Math.min(writes.askAgainIn, SPARING * (clock.now() - began)),
    };
    return writes;
  }

  /** Makes the index agree with the heads that follow an id, and returns these heads. */
  async #compare(after: string): Promise<readonly StoredHead[]> {
    const runs = this.#runs;
    const { keys } = runs;
    const rank = (id: string): string => rankOf("state", { id, started: 0 });
    const heads = (await runs.list(keys.of("run"), { after: keys.of("run", after), limit: SLICE })).map(
      headIn,
    );
    const unlisted = new Map(heads.map((stored) => [stored.id, stored]));
    const byId = new Map(unlisted);
    const last = heads.length === SLICE ? rank(heads.at(-1)!.id) : undefined;
    for (const group of GROUPS) {
      const prefix = keys.listed("state", group);
      for (let from: string | undefined = prefix + rank(after); from !== undefined;) {
        const page: readonly KvEntry[] = (await runs.list(prefix, { after: from, limit: SLICE })).filter((
          { key },
        ) => last === undefined || byUtf8(key, prefix + last) <= 0);
        const stale = page.filter(({ key, value }) => {
          const stored = byId.get(idOf(key));
          const { started, revision } = decode<Listed>(value);
          // A restore changes the revision. It may have brought only one of the two keys, so both are written again.
          if (stored?.revision === revision) unlisted.delete(stored.id);
          return !belongs(stored, group, started);
        });
        await unlist(
          runs,
          stale.map(({ key, value }) => ({ ...decode<Listed>(value), id: idOf(key), group })),
        );
        from = page.length === SLICE ? page.at(-1)!.key : undefined;
      }
    }
    await this.#index([...unlisted.values()], { trustsLiveKeys: false });
    return heads;
  }

  async #index(
    heads: readonly StoredHead[],
    { trustsLiveKeys }: { readonly trustsLiveKeys: boolean },
  ): Promise<void> {
    const runs = this.#runs;
    const stepsOf = async (read: StoredHead, isRepeat: boolean): Promise<readonly KvStep[]> => {
      const stored = isRepeat ? await runs.head(read.id) : read;
      if (stored === undefined || stored.head.deleting) return [];
      const { id, head, revision } = stored;
      const group = groupOfState(head.state);
      const keysIn = (group: Group): string[] => runs.keys.bothListed(group, { id, started: head.started });
      const [byId, latest] = keysIn(group) as [string, string];
      const mayBeListedLive = !trustsLiveKeys || await runs.get(keysIn("live")[1]!) !== undefined;
      // Most writes of a live run leave its keys as they are.
      if (group === "live" && trustsLiveKeys && mayBeListedLive) return [];
      // Only a retry takes a run out of a final state.
      const earlier: readonly Group[] = head.rewrites !== undefined
        ? GROUPS
        : mayBeListedLive
        ? ["live"]
        : [];
      return [
        runs.unchanged(stored),
        { key: byId, value: encode({ started: head.started, revision } satisfies Listed) },
        { key: latest, value: new Uint8Array() },
        ...earlier.filter((other) => other !== group).flatMap(keysIn).map((key) => ({ key, value: null })),
        // Preview 4 does not write this key.
        ...group === "failed" ? [{ key: runs.keys.of("failed", id), value: indexValue(head) }] : [],
      ];
    };
    if (!await commitEach(runs, heads, { stepsOf, attempts: ATTEMPTS })) {
      throw new Error("A run has changed each time before it was indexed");
    }
  }
}

/** Removes the keys that do not fit their runs. An earlier release leaves them when it deletes a run. */
export async function unlist(
  runs: RunStore,
  listed: readonly { readonly id: string; readonly started: number; readonly group: Group }[],
): Promise<void> {
  await commitEach(runs, listed, {
    attempts: 2,
    async stepsOf({ id, started, group }): Promise<readonly KvStep[]> {
      const stored = await runs.head(id);
      if (belongs(stored, group, started)) return [];
      const [byId, latest] = runs.keys.bothListed(group, { id, started }) as [string, string];
      // A later run with the same id has the same key in the order `state`.
      const keys = belongs(stored, group, stored?.head.started) ? [latest] : [byId, latest];
      return [runs.unchanged(stored ?? { id, revision: 0 }), ...keys.map((key) => ({ key, value: null }))];
    },
  });
}

function belongs(stored: StoredHead | undefined, group: Group, started: number | undefined): boolean {
  return stored !== undefined && !stored.head.deleting && groupOfState(stored.head.state) === group &&
    stored.head.started === started;
}

function headIn({ key, value, revision }: KvEntry): StoredHead {
  return { id: idOf(key), head: decodeHead(value), revision };
}
