/**
 * The processes that wait for a lock, in the order of their arrival. The queue only makes a lock fair: a process that ignores it
 * still cannot get a lock that is held.
 *
 * @module
 */

import type { Timer } from "../../runtime/system/clock.ts";
import type { System } from "../../runtime/system/platform.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import { iterateUntil } from "../../runtime/util/async.ts";
import { text, utf8 } from "../../runtime/util/bytes.ts";
import { LOCKS } from "../store/fence.ts";
import type { KvEntry, KvStep } from "../store/kv.ts";
import type { Store } from "../kv/stores.ts";

/**
 * Follows the key of the lock, so that one watch reports both, and a rule for the lock covers both. No lock has a control
 * character in its key.
 */
export const QUEUE = "/\x1fqueue";
/** How long a free lock is left to those ahead, in ms: to the first, and to each further one. They may be dead. */
const GRACE = { first: 1_000, further: 100 } as const;
/** Time after which a queue that nobody changes is deleted, in ms. Those who still wait enter it again. */
const QUEUE_TTL = 3_600_000;

/** One wait of this process. */
export class Waiter {
  readonly #store: Store;
  readonly #system: Pick<System, "clock" | "entropy">;
  readonly #lock: string;
  readonly #key: string;
  #id = "";
  /** The queue as it was last seen. Before that it is taken for empty, so that a free lock costs one commit. */
  #ids: readonly string[] = [];
  #revision = 0;
  #overdue = false;
  #entering: Promise<void> | undefined;

  constructor(store: Store, lock: string, system: Pick<System, "clock" | "entropy">) {
    this.#store = store;
    this.#system = system;
    this.#lock = `${LOCKS}/${lock}`;
    this.#key = this.#lock + QUEUE;
  }

  /**
   * Returns the step that goes with acquiring the lock: it removes this waiter and those that have missed their turn.
   * `undefined`: it is another's turn.
   */
  step(): KvStep | undefined {
    if (this.#revision === 0) return { key: this.#key, revision: 0 };
    const place = this.#ids.indexOf(this.#id);
    return place === 0 || place > 0 && this.#overdue ? this.#write(this.#ids.slice(place + 1)) : undefined;
  }

  /** Enters the queue, unless this waiter is in it. */
  enter(): Promise<void> {
    this.#id ||= uuid(this.#system.entropy);
    this.#overdue = false;
    return this.#entering = this.#change((ids) => ids.includes(this.#id) ? ids : [...ids, this.#id]);
  }

  /** Leaves the queue. Never rejects: a waiter that stays in it is skipped. */
  async leave(): Promise<void> {
    if (this.#entering === undefined) return;
    await this.#entering.then(() =>
      this.#change((ids) => ids.includes(this.#id) ? ids.filter((id) => id !== this.#id) : ids)
    ).catch(() => {});
  }

  /**
   * Waits until the lock is free for this waiter, or the waiter is no longer in the queue. Returns `false` if the watch
   * ends first. Each wait needs a new watch: one that has reported a free lock may report nothing if the lock is quickly
   * acquired and released again.
   */
  async turn(signal: AbortSignal): Promise<boolean> {
    const kv = await this.#store.open();
    const done = new AbortController();
    let timer: Timer | undefined;
    let free = false;
    /** The waiter for whom the timer runs. */
    let first: string | undefined;
    const overdue = () => {
      this.#overdue = true;
      done.abort();
    };
    try {
      const changes = kv.watch(this.#lock, { signal: done.signal });
      for await (const change of iterateUntil(changes, signal)) {
        if (change.type === "sync") {
          free = change.entries.every(({ key }) => key !== this.#lock);
          this.#see(change.entries.find(({ key }) => key === this.#key));
        } else {
          const [key, entry] = change.type === "set" ? [change.entry.key, change.entry] : [change.key];
          if (key === this.#lock) free = entry === undefined;
          else if (key === this.#key) this.#see(entry);
          else continue;
        }
        // Without transactions, there is no queue.
        const place = this.#entering === undefined ? 0 : this.#ids.indexOf(this.#id);
        if (place < 0 || place === 0 && free) return true;
        // Those who enter behind do not prolong the wait for a dead process.
        if (free && this.#ids[0] === first) continue;
        timer?.cancel();
        first = free ? this.#ids[0] : undefined;
        timer = free
          ? this.#system.clock.after(GRACE.first + GRACE.further * (place - 1), overdue)
          : undefined;
      }
      return this.#overdue;
    } finally {
      timer?.cancel();
      done.abort();
    }
  }

  async #change(change: (ids: readonly string[]) => readonly string[]): Promise<void> {
    for (;;) {
      this.#see(await this.#store.use((kv, options) => kv.get(this.#key, options)));
      const ids = change(this.#ids);
      if (ids === this.#ids) return;
      const step = this.#write(ids);
      const revision = await this.#store.use((kv, options) => kv.commit([step], options));
      if (revision === undefined) continue;
      [this.#ids, this.#revision] = [ids, revision];
      return;
    }
  }

  #see(entry: KvEntry | undefined): void {
    this.#ids = entry === undefined ? [] : JSON.parse(text(entry.value)).waiters;
    this.#revision = entry?.revision ?? 0;
  }

  #write(waiters: readonly string[]): KvStep {
    const condition = { key: this.#key, revision: this.#revision };
    if (waiters.length === 0) return { ...condition, value: null };
    // Earlier releases show the entry as a holder, so it has the fields of one.
    const since = Math.round(this.#system.clock.wall());
    return { ...condition, ttl: QUEUE_TTL, value: utf8(JSON.stringify({ node: "queue", since, waiters })) };
  }
}
