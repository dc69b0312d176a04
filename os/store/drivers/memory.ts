/**
 * The store `memory`: entries in this process. Services and meshes with the same clock share them.
 *
 * @module
 */

import { FairLoop } from "../../../runtime/broker/fair_loop.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import { MAX_DELAY, type Timer } from "../../../runtime/system/clock.ts";
import type { System } from "../../../runtime/system/platform.ts";
import { plainBytes } from "../../../runtime/util/bytes.ts";
import { PushIterator } from "../../../runtime/util/push_iterator.ts";
import { sharedBy } from "../../../runtime/util/shared.ts";
import type { Db, DbField, DbFilter, DbQuery } from "../db.ts";
import { search } from "../memory_search.ts";
import { MemoryUnique } from "../memory_unique.ts";
import {
  byUtf8,
  type KvChange,
  type KvDumped,
  type KvEntry,
  type KvListOptions,
  type KvOptions,
  type KvStep,
  nextRevision,
} from "../kv.ts";
import { nameIn } from "../../../runtime/system/namespace.ts";
import { endOfRange } from "../ranges.ts";
import { SortedKeys } from "../sorted_keys.ts";

interface Kept {
  readonly entry: KvEntry;
  /** When it expires, in ms on the steady clock. */
  readonly until: number;
  readonly timer: Timer | undefined;
}

/** The entries that several stores share. */
export class KvMemory {
  /** The unique fields, by `table/field`. */
  readonly unique = new Map<string, MemoryUnique>();
  readonly #system: Pick<System, "clock">;
  readonly #kept = new Map<string, Kept>();
  readonly #watches = new Set<(changes: readonly KvChange[]) => void>();
  /** The keys in order. It makes writes slower, so only the first list with a limit creates it. */
  #sorted: SortedKeys | undefined;
  #revision = 0;
  #stores = 0;

  constructor(system: Pick<System, "clock">) {
    this.#system = system;
  }

  /** Counts a store until the signal. Without a store, nobody watches, so entries expire without timers. */
  attach(closed: AbortSignal): void {
    for (const [key, { entry }] of this.#stores++ === 0 ? this.#kept : []) {
      if (this.get(key) === undefined) this.#remove(key);
      else if (this.ttlOf(key) !== undefined) this.#keep(entry, this.ttlOf(key));
    }
    closed.addEventListener("abort", () => {
      for (const { timer } of --this.#stores === 0 ? this.#kept.values() : []) timer?.cancel();
    });
  }

  /** Returns an entry that has not expired. */
  get(key: string): KvEntry | undefined {
    const kept = this.#kept.get(key);
    return kept === undefined || kept.until <= this.#system.clock.now() ? undefined : kept.entry;
  }

  /** Returns the time that an entry has left, in ms; `undefined`: it does not expire. */
  ttlOf(key: string): number | undefined {
    const until = this.#kept.get(key)?.until ?? Infinity;
    return until === Infinity ? undefined : until - this.#system.clock.now();
  }

  /** Performs all steps or none. */
  commit(steps: readonly KvStep[]): number | undefined {
    for (const { key, revision } of steps) {
      if (revision !== undefined && (this.get(key)?.revision ?? 0) !== revision) return undefined;
    }
    for (const unique of this.unique.values()) unique.check(steps, (key) => this.get(key) !== undefined);
    const revision = this.#next();
    const changes: KvChange[] = [];
    for (const { key, value, ttl, keepTtl } of steps) {
      const old = this.get(key);
      if (value === undefined) {
        if (ttl !== undefined && old !== undefined) this.#keep(old, ttl);
      } else if (value === null) {
        if (this.#kept.has(key)) changes.push({ type: "delete", key });
        this.#remove(key);
      } else {
        const entry = { key, value: plainBytes(value).slice(), revision };
        this.#keep(entry, keepTtl && old !== undefined ? this.ttlOf(key) : ttl);
        changes.push({ type: "set", entry });
      }
    }
    this.#report(changes);
    return revision;
  }

  /** Returns the entries with a prefix, in the order of their keys. */
  list(prefix: string, { after = "", before, limit }: KvListOptions = {}): KvEntry[] {
    if (limit !== undefined) this.#sorted ??= new SortedKeys(this.#kept.keys());
    const keys = this.#sorted ??
      new SortedKeys([...this.#kept.keys()].filter((key) => key.startsWith(prefix)));
    const entries: KvEntry[] = [];
    for (const key of keys.between(byUtf8(after, prefix) > 0 ? after : prefix, endOfRange(prefix, before))) {
      const entry = key === after ? undefined : this.get(key);
      if (entry !== undefined && entries.push(entry) === limit) break;
    }
    return entries;
  }

  /** Reports changes until the result is disposed. */
  watch(changed: (changes: readonly KvChange[]) => void): Disposable {
    this.#watches.add(changed);
    return { [Symbol.dispose]: () => void this.#watches.delete(changed) };
  }

  #keep(entry: KvEntry, ttl: number | undefined): void {
    this.#release(entry.key);
    for (const unique of this.unique.values()) unique.add(entry);
    this.#sorted?.add(entry.key);
    const until = ttl === undefined ? Infinity : this.#system.clock.now() + ttl;
    this.#kept.set(entry.key, { entry, until, timer: this.#expireAt(entry.key, until) });
  }

  #expireAt(key: string, until: number): Timer | undefined {
    if (until === Infinity) return undefined;
    const { clock } = this.#system;
    return clock.after(Math.min(MAX_DELAY, Math.max(0, until - clock.now())), () => {
      const kept = this.#kept.get(key);
      if (kept === undefined || kept.until !== until) return;
      if (until > clock.now()) {
        this.#kept.set(key, { ...kept, timer: this.#expireAt(key, until) });
        return;
      }
      this.#remove(key);
      this.#next();
      this.#report([{ type: "delete", key }]);
    });
  }

  #remove(key: string): void {
    this.#release(key);
    this.#kept.delete(key);
    this.#sorted?.delete(key);
  }

  /** Ends the timer of an entry, and frees its unique values. */
  #release(key: string): void {
    const kept = this.#kept.get(key);
    if (kept === undefined) return;
    kept.timer?.cancel();
    for (const unique of this.unique.values()) unique.remove(kept.entry);
  }

  #next(): number {
    return this.#revision = nextRevision(this.#revision, this.#system.clock.wall());
  }

  #report(changes: readonly KvChange[]): void {
    if (changes.length > 0) { for (const changed of [...this.#watches]) changed(changes); }
  }
}

/** A store in memory. */
export class MemoryKv implements Db {
  readonly name = "memory";
  readonly can = {
    steps: 10_000,
    durable: false,
    minTtl: 1,
    maxValue: 64 * 2 ** 20,
    keepTtl: true,
    ranges: true,
  };
  readonly queryOptions = ["has", "offset"] as const;
  readonly #memory: KvMemory;
  readonly #loop: FairLoop;
  readonly #ending = new AbortController();

  constructor(system: Pick<System, "clock" | "platform">, memory: KvMemory = new KvMemory(system)) {
    this.#memory = memory;
    // An earlier release in the same process may have made the memory.
    memory.attach?.(this.#ending.signal);
    this.#loop = new FairLoop(system.platform);
  }

  async get(key: string): Promise<KvEntry | undefined> {
    await this.#loop.next();
    return this.#memory.get(key);
  }

  async commit(steps: readonly KvStep[], { signal }: KvOptions = {}): Promise<number | undefined> {
    await this.#loop.next();
    signal?.throwIfAborted();
    return this.#memory.commit(steps);
  }

  async *list(prefix: string, options: KvListOptions = {}): AsyncGenerator<KvEntry, void> {
    for (const entry of this.#memory.list(prefix, options)) {
      await this.#loop.next();
      options.signal?.throwIfAborted();
      yield entry;
    }
  }

  async *dump(): AsyncGenerator<KvDumped, void> {
    for (const entry of this.#memory.list("").map((one) => ({ ...one, ttl: this.#memory.ttlOf(one.key) }))) {
      await this.#loop.next();
      yield entry;
    }
  }

  async *watch(prefix: string, { signal }: KvOptions = {}): AsyncGenerator<KvChange, void> {
    const ended = this.#ending.signal;
    const sync = (): KvChange => ({ type: "sync", entries: this.#memory.list(prefix) });
    const changes = new PushIterator<KvChange>({
      signal: signal === undefined ? ended : AbortSignal.any([signal, ended]),
      // A reader that is too slow gets the present state instead.
      overflow: () => [sync()],
    });
    using _watching = this.#memory.watch((all) => {
      for (const change of all) if (keyOf(change).startsWith(prefix)) changes.push(change);
    });
    changes.push(sync());
    yield* changes;
  }

  async find(query: DbQuery): Promise<KvEntry[]> {
    await this.#loop.next();
    return search(this.#memory.list(`${query.table}/`), query);
  }

  async count({ table, where, has }: DbFilter): Promise<number> {
    return (await this.find({ table, where, has, limit: Infinity })).length;
  }

  async addUnique({ table, field }: DbField): Promise<void> {
    await this.#loop.next();
    const { unique } = this.#memory;
    const id = `${table}/${field}`;
    if (!unique.has(id)) unique.set(id, new MemoryUnique({ table, field }, this.#memory.list(`${table}/`)));
  }

  listUnique(): Promise<DbField[]> {
    return Promise.resolve(
      Array.from(this.#memory.unique.values(), ({ table, field }) => ({ table, field })),
    );
  }

  dropUnique({ table, field }: DbField): Promise<boolean> {
    return Promise.resolve(this.#memory.unique.delete(`${table}/${field}`));
  }

  /** A search in memory reads all entries. */
  index(): Promise<void> {
    return Promise.resolve();
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#ending.abort();
    return Promise.resolve();
  }
}

/** Returns the key of a change of one entry. */
function keyOf(change: KvChange): string {
  return change.type === "set" ? change.entry.key : change.type === "delete" ? change.key : "";
}

export default definePlugin({
  kind: "kv",
  name: "memory",
  namespaces: true,
  takesAddress: false,
  create: ({ system, namespace }) =>
    new MemoryKv(system, sharedBy(system.clock, nameIn(namespace, "kv"), () => new KvMemory(system))),
});
