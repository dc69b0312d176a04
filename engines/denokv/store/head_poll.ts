/**
 * Polls the head entry once for all watches of a store. The `watch` of Deno KV cannot replace the poll, because in a
 * file it misses the writes of other processes.
 *
 * @module
 */

import { type Clock, sleep, type Timer } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { LOCKS_BUCKET } from "../../../os/store/fence.ts";
import { WatchSession } from "../../../os/store/driver.ts";
import { changedKeysFromLog } from "./change_log.ts";
import type { DenoKvDatabase } from "./database.ts";
import { changedKeysFromHead, type DenoKvHead } from "./head.ts";

/**
 * The bounds of the time between two polls, in ms. Within them, the interval is a quarter of the time since any watch
 * last had a change.
 */
const POLL_INTERVAL = { shortest: 250, longest: 2_000 };
/**
 * The timeout for a wait of a watch session, in ms. It exists only because a wait needs a limit: nothing is read when
 * it is reached.
 */
const SESSION_WAIT_TIMEOUT = 3_600_000;
/** Up to this many watches, rereading their keys is cheaper than reading the change log. */
const MAX_WATCHES_WITHOUT_LOG = 10;

/** Polls the head entry, and reports to each watch which of its keys have changed. */
export class HeadPoll {
  readonly #database: Pick<DenoKvDatabase, "readHead" | "readLog">;
  readonly #clock: Clock;
  readonly #log: Logger;
  /** The prefix of each running watch, and the version up to which the watch has seen all changes. */
  readonly #watches = new Map<WatchSession, { readonly prefix: string; seen: number }>();
  /** The running reads of the change log, by their range of versions. */
  readonly #logReads = new Map<string, Promise<readonly string[] | undefined>>();
  #head: DenoKvHead | undefined;
  /** When `#head` was received, on the monotonic clock. */
  #headAt = -Infinity;
  #pendingRefresh: Promise<void> | undefined;
  /** When a watch last began or had a change, on the monotonic clock. */
  #activeAt = 0;
  #timer: Timer | undefined;
  #isFailing = false;

  constructor(database: Pick<DenoKvDatabase, "readHead" | "readLog">, clock: Clock, log: Logger) {
    this.#database = database;
    this.#clock = clock;
    this.#log = log;
  }

  /**
   * Implements `Backend.changes`. A failed poll does not interrupt the iteration, because the next head entry shows
   * what was missed.
   */
  async *changes(prefix: string, signal: AbortSignal): AsyncGenerator<string | undefined, void> {
    const session = new WatchSession(this.#clock, signal);
    const watch = { prefix, seen: 0 };
    this.#watches.set(session, watch);
    this.#activeAt = this.#clock.now();
    try {
      await this.#readHead();
      watch.seen = this.#head!.version;
      yield undefined;
      for (;;) {
        await session.wait(SESSION_WAIT_TIMEOUT);
        const [head, seenVersion] = [this.#head!, watch.seen];
        const keys = changedKeysFromHead(head, prefix, seenVersion);
        watch.seen = head.version;
        const candidateKeys = keys ?? await this.#loggedKeys(head, seenVersion);
        if (candidateKeys?.every((key) => !key.startsWith(prefix))) continue;
        this.#activeAt = this.#clock.now();
        this.#schedulePoll();
        yield* keys ?? [undefined];
        // Pause, because the watch now rereads all its entries, and that must not happen after each commit of a busy
        // process.
        if (keys === undefined) {
          await sleep(this.#clock, POLL_INTERVAL.shortest, { signal, background: true });
        }
      }
    } finally {
      this.#watches.delete(session);
      if (this.#watches.size === 0) this.#timer?.cancel();
    }
  }

  /** Returns a head entry that is no older than the longest poll interval. */
  async recent(): Promise<DenoKvHead> {
    if (this.#clock.now() - this.#headAt >= POLL_INTERVAL.longest) {
      await (this.#pendingRefresh ??= this.#readHead().finally(() => this.#pendingRefresh = undefined));
    }
    return this.#head!;
  }

  /** Accepts a head entry that this process has written, so that its watches need not wait for the next poll. */
  committed(head: DenoKvHead): void {
    if (head.version > (this.#head?.version ?? 0)) this.#publishHead(head);
  }

  /**
   * Reads the changed keys from the change log with {@link changedKeysFromLog}. Watches that need the same range of versions
   * share one read.
   */
  async #loggedKeys(head: DenoKvHead, seen: number): Promise<readonly string[] | undefined> {
    // `seen` may be ahead of the head entry, because the version goes back if the database is restored from a backup.
    if (this.#watches.size <= MAX_WATCHES_WITHOUT_LOG || seen > head.version) return undefined;
    const versionRangeKey = `${seen} ${head.version}`;
    const pendingLogRead = this.#logReads.get(versionRangeKey) ??
      this.#database.readLog(seen, head, this.#watches.size)
        // Ignore a failure: the watches then reread their keys, and that read reports any error.
        .then((pages) => changedKeysFromLog(pages, head, seen), (): undefined => undefined)
        .finally(() => this.#logReads.delete(versionRangeKey));
    this.#logReads.set(versionRangeKey, pendingLogRead);
    return await pendingLogRead;
  }

  #publishHead(head: DenoKvHead): void {
    this.#head = head;
    this.#headAt = this.#clock.now();
    for (const [session, watch] of this.#watches) {
      if (changedKeysFromHead(head, watch.prefix, watch.seen)?.length === 0) watch.seen = head.version;
      else session.wake();
    }
  }

  async #readHead(): Promise<void> {
    const previousHead = this.#head;
    try {
      const head = await this.#database.readHead();
      this.#isFailing = false;
      // Do not replace a newer head entry that has arrived during the read.
      if (this.#head === previousHead || head.version > this.#head!.version) this.#publishHead(head);
    } catch (error) {
      const level = this.#isFailing || this.#watches.size === 0 ? "debug" : "warn";
      this.#log[level]("cannot read the changes in Deno KV; trying again after a pause", { error });
      this.#isFailing = true;
      throw error;
    } finally {
      this.#schedulePoll();
    }
  }

  #schedulePoll(): void {
    this.#timer?.cancel();
    if (this.#watches.size === 0) return;
    // Ignore the error, because `#readHead` has logged it.
    this.#timer = this.#clock.after(this.#pollInterval(), () => void this.#readHead().catch(() => {}));
  }

  #pollInterval(): number {
    if (this.#isFailing) return POLL_INTERVAL.longest;
    // Poll quickly while a lock is watched, because a process that is slow to see a free lock loses its position in the
    // lock's queue.
    if (this.#watches.values().some(({ prefix }) => prefix.startsWith(LOCKS_BUCKET))) {
      return POLL_INTERVAL.shortest;
    }
    const idleTime = this.#clock.now() - this.#activeAt;
    return Math.min(POLL_INTERVAL.longest, Math.max(POLL_INTERVAL.shortest, Math.floor(idleTime / 4)));
  }
}
