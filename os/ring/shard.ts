/**
 * The entries that one member of a ring stores.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import { type KvEntry, type KvStep, nextRevision } from "../store/kv.ts";

/** The memory that an entry takes in addition to its key and value, in bytes: its objects, and its slot in the map. */
const ENTRY_OVERHEAD = 320;
/**
 * An eviction frees memory down to this share of the limit. It frees more than needed because each eviction has a fixed
 * cost: skipping the map's deleted entries.
 */
const FILL_AFTER_EVICTION = 0.97;

interface CacheEntry extends KvEntry {
  /** When the entry expires, in ms on the monotonic clock. */
  readonly until: number;
}

/** An in-memory cache with a size limit. The least recently used entries are evicted first. */
export class Shard {
  /** The maximum memory for the entries, in bytes. */
  readonly limit: number;
  readonly #clock: Clock;
  /** The entries, from the least to the most recently used. */
  readonly #entries = new Map<string, CacheEntry>();
  #bytes = 0;
  #revision = 0;

  constructor(limit: number, clock: Clock) {
    this.limit = limit;
    this.#clock = clock;
  }

  /** The number of entries, including expired entries that have not been removed yet. */
  get entries(): number {
    return this.#entries.size;
  }

  /** The memory that the entries take, in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Returns an entry that has not expired. */
  get(key: string): KvEntry | undefined {
    const entry = this.#remove(key);
    if (entry === undefined) return undefined;
    this.#insert(entry);
    return { key, value: entry.value, revision: entry.revision };
  }

  /**
   * Applies a write step, ignoring its `revision`, and returns the new revision.
   *
   * @throws {MuonError} `resource_exhausted`, if the entry alone is above the limit. Nothing is changed then.
   */
  write({ key, value, ttl, keepTtl }: KvStep): number {
    if (value && sizeOf({ key, value }) > this.limit) {
      throw new MuonError(
        "resource_exhausted",
        `The value of ${key} does not fit into the ${this.limit} bytes of a member: raise the setting ring_memory`,
        { id: "muon.kv" },
      );
    }
    const revision = this.#revision = nextRevision(this.#revision, this.#clock.wall());
    const previousEntry = this.#remove(key);
    const expiresAt = this.#clock.now() + (ttl ?? Infinity);
    if (value) {
      // Copy the value, because a view would keep the whole received message in memory.
      const entry = {
        key,
        value: new Uint8Array(value),
        revision,
        until: keepTtl && previousEntry ? previousEntry.until : expiresAt,
      };
      this.#evictToFit(sizeOf(entry));
      this.#insert(entry);
    } else if (value === undefined && previousEntry !== undefined) {
      this.#insert(ttl === undefined ? previousEntry : { ...previousEntry, until: expiresAt });
    }
    return revision;
  }

  /** Deletes the entries whose keys match. Without `matches`, deletes all entries. */
  drop(matches: (key: string) => boolean = () => true): void {
    for (const key of this.#entries.keys()) if (matches(key)) this.#remove(key);
  }

  #evictToFit(bytes: number): void {
    if (this.#bytes + bytes <= this.limit) return;
    for (const key of this.#entries.keys()) {
      this.#remove(key);
      if (this.#bytes + bytes <= this.limit * FILL_AFTER_EVICTION) return;
    }
  }

  #insert(entry: CacheEntry): void {
    this.#entries.set(entry.key, entry);
    this.#bytes += sizeOf(entry);
  }

  /** Removes an entry, and returns it unless it has expired. */
  #remove(key: string): CacheEntry | undefined {
    const entry = this.#entries.get(key);
    if (entry === undefined) return undefined;
    this.#entries.delete(key);
    this.#bytes -= sizeOf(entry);
    return entry.until > this.#clock.now() ? entry : undefined;
  }
}

function sizeOf({ key, value }: Pick<KvEntry, "key" | "value">): number {
  return ENTRY_OVERHEAD + 2 * key.length + value.length;
}
