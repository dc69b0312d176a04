/**
 * One poll of the head for all watches of a store. The `watch` of Deno KV cannot replace the poll: in a file, it misses
 * the writes of other processes.
 *
 * @module
 */

import { type Clock, sleep, type Timer } from "../../../../runtime/system/clock.ts";
import type { Logger } from "../../../../runtime/system/log.ts";
import { LOCKS } from "../../fence.ts";
import { WatchSession } from "../../watches.ts";
import { loggedKeys } from "./change_log.ts";
import type { Database } from "./database.ts";
import { changedKeys, type Head } from "./head.ts";

/** The pause between two reads, in ms. Within these bounds, it is a quarter of the time for which no watch had news. */
const PAUSE = { shortest: 250, longest: 2_000 };
/** A wait of a session needs a limit, in ms. Nothing is read when the limit is reached. */
const WAIT = 3_600_000;
/** So many watches read their keys again for less than the log would cost. */
const FEW_WATCHES = 10;

/** Tells watches which of their keys have changed. */
export class HeadPoll {
  readonly #database: Pick<Database, "readHead" | "readLog">;
  readonly #clock: Clock;
  readonly #log: Logger;
  /** The prefix of each running watch, and the version up to which it knows the changes. */
  readonly #watches = new Map<WatchSession, { readonly prefix: string; seen: number }>();
  /** The running reads of the log, by their ranges of versions. */
  readonly #logReads = new Map<string, Promise<readonly string[] | undefined>>();
  #head: Head | undefined;
  /** When `#head` arrived, on the steady clock. */
  #headAt = -Infinity;
  #refreshing: Promise<void> | undefined;
  /** When a watch last began or had a change, on the steady clock. */
  #activeAt = 0;
  #timer: Timer | undefined;
  #isFailing = false;

  constructor(database: Pick<Database, "readHead" | "readLog">, clock: Clock, log: Logger) {
    this.#database = database;
    this.#clock = clock;
    this.#log = log;
  }

  /** As `Backend.changes`. A failed poll does not interrupt it, because the next head tells what was missed. */
  async *changes(prefix: string, signal: AbortSignal): AsyncGenerator<string | undefined, void> {
    const session = new WatchSession(this.#clock, signal);
    const watch = { prefix, seen: 0 };
    this.#watches.set(session, watch);
    this.#activeAt = this.#clock.now();
    try {
      await this.#read();
      watch.seen = this.#head!.version;
      yield undefined;
      for (;;) {
        await session.wait(WAIT);
        const [head, seen] = [this.#head!, watch.seen];
        const keys = changedKeys(head, prefix, seen);
        watch.seen = head.version;
        const candidates = keys ?? await this.#loggedKeys(head, seen);
        if (candidates?.every((key) => !key.startsWith(prefix))) continue;
        this.#activeAt = this.#clock.now();
        this.#schedule();
        yield* keys ?? [undefined];
        // The watch now reads all its entries, which must not happen after each commit of a busy process.
        if (keys === undefined) await sleep(this.#clock, PAUSE.shortest, { signal, background: true });
      }
    } finally {
      this.#watches.delete(session);
      if (this.#watches.size === 0) this.#timer?.cancel();
    }
  }

  /** Returns a head that is no older than the longest pause. */
  async recent(): Promise<Head> {
    if (this.#clock.now() - this.#headAt >= PAUSE.longest) {
      await (this.#refreshing ??= this.#read().finally(() => this.#refreshing = undefined));
    }
    return this.#head!;
  }

  /** Takes a head that this process has written, so that its watches need not wait for the poll. */
  committed(head: Head): void {
    if (head.version > (this.#head?.version ?? 0)) this.#announce(head);
  }

  /** As {@link loggedKeys}, with one read for all watches that ask the same. */
  async #loggedKeys(head: Head, seen: number): Promise<readonly string[] | undefined> {
    // The version goes back if the database is restored from a backup.
    if (this.#watches.size <= FEW_WATCHES || seen > head.version) return undefined;
    const range = `${seen} ${head.version}`;
    const reading = this.#logReads.get(range) ?? this.#database.readLog(seen, head, this.#watches.size)
      // After a failure, the watches read their keys, and report what is wrong.
      .then((pages) => loggedKeys(pages, head, seen), (): undefined => undefined)
      .finally(() => this.#logReads.delete(range));
    this.#logReads.set(range, reading);
    return await reading;
  }

  #announce(head: Head): void {
    this.#head = head;
    this.#headAt = this.#clock.now();
    for (const [session, watch] of this.#watches) {
      if (changedKeys(head, watch.prefix, watch.seen)?.length === 0) watch.seen = head.version;
      else session.wake();
    }
  }

  async #read(): Promise<void> {
    const before = this.#head;
    try {
      const head = await this.#database.readHead();
      this.#isFailing = false;
      // A newer head may have arrived during the read.
      if (this.#head === before || head.version > this.#head!.version) this.#announce(head);
    } catch (error) {
      const level = this.#isFailing || this.#watches.size === 0 ? "debug" : "warn";
      this.#log[level]("cannot read the changes in Deno KV; trying again after a pause", { error });
      this.#isFailing = true;
      throw error;
    } finally {
      this.#schedule();
    }
  }

  #schedule(): void {
    this.#timer?.cancel();
    if (this.#watches.size === 0) return;
    // `#read` has logged the error.
    this.#timer = this.#clock.after(this.#pause(), () => void this.#read().catch(() => {}));
  }

  #pause(): number {
    if (this.#isFailing) return PAUSE.longest;
    // A process that is slow to see a free lock loses its place in the queue.
    if (this.#watches.values().some(({ prefix }) => prefix.startsWith(LOCKS))) return PAUSE.shortest;
    const quiet = this.#clock.now() - this.#activeAt;
    return Math.min(PAUSE.longest, Math.max(PAUSE.shortest, Math.floor(quiet / 4)));
  }
}
