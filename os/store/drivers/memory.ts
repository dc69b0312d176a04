/**
 * The store `memory`, which holds its entries in this process. Services and meshes with the same clock share the
 * entries.
 *
 * @module
 */

import { FairLoop } from "../../../runtime/base/util/fair_loop.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import { MAX_DELAY, type Timer } from "../../../runtime/base/system/clock.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { plainBytes } from "../../../runtime/base/util/bytes.ts";
import { PushIterator } from "../../../runtime/base/util/push_iterator.ts";
import { sharedBy } from "../../../runtime/base/util/shared.ts";
import type { Db, DbField, DbFilter, DbQuery } from "../db.ts";
import { searchEntries } from "../internal/memory_search.ts";
import { MemoryUniqueIndex } from "../internal/memory_unique.ts";
import {
  byUtf8,
  type KvChange,
  type KvDumped,
  type KvEntry,
  type KvListOptions,
  type KvOptions,
  type KvStep,
  markExpiring,
  nextRevision,
} from "../kv.ts";
import { nameIn } from "../../../runtime/base/system/namespace.ts";
import { endOfRange } from "../internal/ranges.ts";
import { SortedKeys } from "../internal/sorted_keys.ts";

interface StoredEntry {
  readonly entry: KvEntry;
  /** When the entry expires, in ms on the monotonic clock. */
  readonly expiresAt: number;
  readonly timer: Timer | undefined;
}

/** The in-memory entries that several `memory` stores share. */
export class KvMemory {
  /** The unique fields, by `table/field`. */
  readonly unique = new Map<string, MemoryUniqueIndex>();
  readonly #system: Pick<System, "clock">;
  readonly #entries = new Map<string, StoredEntry>();
  readonly #changeListeners = new Set<(changes: readonly KvChange[]) => void>();
  /**
   * The keys in sorted order. Maintaining them slows down writes, so they are created only by the first list with a
   * limit.
   */
  #sortedKeys: SortedKeys | undefined;
  #revision = 0;
  #storeCount = 0;

  constructor(system: Pick<System, "clock">) {
    this.#system = system;
  }

  /**
   * Registers a store as a user of these entries until the signal is aborted. Expiry timers run only while there is a
   * store, because otherwise nobody watches.
   */
  attach(closed: AbortSignal): void {
    for (const [key, { entry }] of this.#storeCount++ === 0 ? this.#entries : []) {
      if (this.get(key) === undefined) this.#removeEntry(key);
      else if (this.ttlOf(key) !== undefined) this.#putEntry(entry, this.ttlOf(key));
    }
    closed.addEventListener("abort", () => {
      for (const { timer } of --this.#storeCount === 0 ? this.#entries.values() : []) timer?.cancel();
    });
  }

  /** Returns the entry with this key, unless it is missing or has expired. */
  get(key: string): KvEntry | undefined {
    const storedEntry = this.#entries.get(key);
    return storedEntry === undefined || storedEntry.expiresAt <= this.#system.clock.now()
      ? undefined
      : storedEntry.entry;
  }

  /** Returns an entry's remaining time to live in ms, or `undefined` if it does not expire. */
  ttlOf(key: string): number | undefined {
    const expiresAt = this.#entries.get(key)?.expiresAt ?? Infinity;
    return expiresAt === Infinity ? undefined : expiresAt - this.#system.clock.now();
  }

  /** Applies all steps atomically, or none of them. */
  commit(steps: readonly KvStep[]): number | undefined {
    for (const { key, revision } of steps) {
      if (revision !== undefined && (this.get(key)?.revision ?? 0) !== revision) return undefined;
    }
    for (const uniqueIndex of this.unique.values()) {
      uniqueIndex.check(steps, (key) => this.get(key) !== undefined);
    }
    const revision = this.#nextRevision();
    const changes: KvChange[] = [];
    for (const { key, value, ttl, keepTtl } of steps) {
      const oldEntry = this.get(key);
      if (value === undefined) {
        if (ttl !== undefined && oldEntry !== undefined) this.#putEntry(oldEntry, ttl);
      } else if (value === null) {
        if (this.#entries.has(key)) changes.push({ type: "delete", key });
        this.#removeEntry(key);
      } else {
        const entry = { key, value: plainBytes(value).slice(), revision };
        this.#putEntry(entry, keepTtl && oldEntry !== undefined ? this.ttlOf(key) : ttl);
        changes.push({ type: "set", entry });
      }
    }
    this.#reportChanges(changes);
    return revision;
  }

  /** Returns the entries with a prefix, in the order of their keys. */
  list(prefix: string, { after = "", before, limit }: KvListOptions = {}): KvEntry[] {
    if (limit !== undefined) this.#sortedKeys ??= new SortedKeys(this.#entries.keys());
    const keys = this.#sortedKeys ??
      new SortedKeys([...this.#entries.keys()].filter((key) => key.startsWith(prefix)));
    const entries: KvEntry[] = [];
    for (const key of keys.between(byUtf8(after, prefix) > 0 ? after : prefix, endOfRange(prefix, before))) {
      const entry = key === after ? undefined : this.get(key);
      if (entry !== undefined && entries.push(entry) === limit) break;
    }
    return entries;
  }

  /** Calls a function with all changes, until the returned object is disposed. */
  watch(changed: (changes: readonly KvChange[]) => void): Disposable {
    this.#changeListeners.add(changed);
    return { [Symbol.dispose]: () => void this.#changeListeners.delete(changed) };
  }

  #putEntry(entry: KvEntry, ttl: number | undefined): void {
    this.#releaseTimerAndUniqueValues(entry.key);
    for (const uniqueIndex of this.unique.values()) uniqueIndex.add(entry);
    this.#sortedKeys?.add(entry.key);
    const expiresAt = ttl === undefined ? Infinity : this.#system.clock.now() + ttl;
    this.#entries.set(entry.key, { entry, expiresAt, timer: this.#expireAt(entry.key, expiresAt) });
  }

  #expireAt(key: string, expiresAt: number): Timer | undefined {
    if (expiresAt === Infinity) return undefined;
    const { clock } = this.#system;
    return clock.after(Math.min(MAX_DELAY, Math.max(0, expiresAt - clock.now())), () => {
      const storedEntry = this.#entries.get(key);
      if (storedEntry === undefined || storedEntry.expiresAt !== expiresAt) return;
      if (expiresAt > clock.now()) {
        this.#entries.set(key, { ...storedEntry, timer: this.#expireAt(key, expiresAt) });
        return;
      }
      this.#removeEntry(key);
      this.#nextRevision();
      this.#reportChanges([{ type: "delete", key }]);
    });
  }

  #removeEntry(key: string): void {
    this.#releaseTimerAndUniqueValues(key);
    this.#entries.delete(key);
    this.#sortedKeys?.delete(key);
  }

  /** Cancels the expiry timer of an entry, and frees its unique values. */
  #releaseTimerAndUniqueValues(key: string): void {
    const storedEntry = this.#entries.get(key);
    if (storedEntry === undefined) return;
    storedEntry.timer?.cancel();
    for (const uniqueIndex of this.unique.values()) uniqueIndex.remove(storedEntry.entry);
  }

  #nextRevision(): number {
    return this.#revision = nextRevision(this.#revision, this.#system.clock.wall());
  }

  #reportChanges(changes: readonly KvChange[]): void {
    if (changes.length > 0) { for (const listener of [...this.#changeListeners]) listener(changes); }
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
  readonly #closeController = new AbortController();

  constructor(system: Pick<System, "clock" | "platform">, memory: KvMemory = new KvMemory(system)) {
    this.#memory = memory;
    memory.attach(this.#closeController.signal);
    this.#loop = new FairLoop(system.platform);
  }

  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    await this.#loop.next();
    const entry = this.#memory.get(key);
    return entry && markExpiring(entry, options?.withExpiry && this.#memory.ttlOf(key) !== undefined);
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
    for (
      const entry of this.#memory.list("").map((entry) => ({ ...entry, ttl: this.#memory.ttlOf(entry.key) }))
    ) {
      await this.#loop.next();
      yield entry;
    }
  }

  async *watch(prefix: string, { signal }: KvOptions = {}): AsyncGenerator<KvChange, void> {
    const closeSignal = this.#closeController.signal;
    const createSyncChange = (): KvChange => ({ type: "sync", entries: this.#memory.list(prefix) });
    const changes = new PushIterator<KvChange>({
      signal: signal === undefined ? closeSignal : AbortSignal.any([signal, closeSignal]),
      // If the reader is too slow, replace its backlog with the current state.
      overflow: () => [createSyncChange()],
    });
    using _watching = this.#memory.watch((allChanges) => {
      for (const change of allChanges) if (keyOf(change).startsWith(prefix)) changes.push(change);
    });
    changes.push(createSyncChange());
    yield* changes;
  }

  async find(query: DbQuery): Promise<KvEntry[]> {
    await this.#loop.next();
    return searchEntries(this.#memory.list(`${query.table}/`), query);
  }

  async count({ table, where, has }: DbFilter): Promise<number> {
    return (await this.find({ table, where, has, limit: Infinity })).length;
  }

  async addUnique({ table, field }: DbField): Promise<void> {
    await this.#loop.next();
    const { unique: uniqueIndexes } = this.#memory;
    const id = `${table}/${field}`;
    if (!uniqueIndexes.has(id)) {
      uniqueIndexes.set(id, new MemoryUniqueIndex({ table, field }, this.#memory.list(`${table}/`)));
    }
  }

  listUnique(): Promise<DbField[]> {
    return Promise.resolve(
      Array.from(this.#memory.unique.values(), ({ table, field }) => ({ table, field })),
    );
  }

  dropUnique({ table, field }: DbField): Promise<boolean> {
    return Promise.resolve(this.#memory.unique.delete(`${table}/${field}`));
  }

  /** Does nothing: a search in memory reads all entries, so it needs no index. */
  index(): Promise<void> {
    return Promise.resolve();
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#closeController.abort();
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
