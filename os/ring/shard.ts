/**
 * The entries that one member of a ring keeps.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { Clock } from "../../runtime/system/clock.ts";
import { type KvEntry, type KvStep, nextRevision } from "../store/kv.ts";

/** What an entry takes besides its key and value, in bytes: its objects, and its place in the map. */
const OVERHEAD = 320;
/** The share of the limit that stays in use after an eviction. Each one must first skip the map's deleted entries. */
const AFTER_EVICTION = 0.97;

interface Kept extends KvEntry {
  /** When it expires, in ms on the steady clock. */
  readonly until: number;
}

/** Entries in memory up to a limit. Those that were unused for the longest time make room for new ones. */
export class Shard {
  /** The most that the entries may take, in bytes. */
  readonly limit: number;
  readonly #clock: Clock;
  /** In the order of their last use. */
  readonly #kept = new Map<string, Kept>();
  #bytes = 0;
  #revision = 0;

  constructor(limit: number, clock: Clock) {
    this.limit = limit;
    this.#clock = clock;
  }

  /** The number of entries, with expired ones that were not read since. */
  get entries(): number {
    return this.#kept.size;
  }

  /** What the entries take, in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Returns an entry that has not expired. */
  get(key: string): KvEntry | undefined {
    const kept = this.#take(key);
    if (kept === undefined) return undefined;
    this.#keep(kept);
    return { key, value: kept.value, revision: kept.revision };
  }

  /**
   * Performs a step without its `revision`, and returns the new revision.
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
    const old = this.#take(key);
    const until = this.#clock.now() + (ttl ?? Infinity);
    if (value) {
      // A copy, as a view would keep its whole message in memory.
      const kept = { key, value: new Uint8Array(value), revision, until: keepTtl && old ? old.until : until };
      this.#makeRoom(sizeOf(kept));
      this.#keep(kept);
    } else if (value === undefined && old !== undefined) {
      this.#keep(ttl === undefined ? old : { ...old, until });
    }
    return revision;
  }

  /** Deletes the entries whose keys match. @param matches @default {all} */
  drop(matches: (key: string) => boolean = () => true): void {
    for (const key of this.#kept.keys()) if (matches(key)) this.#take(key);
  }

  #makeRoom(bytes: number): void {
    if (this.#bytes + bytes <= this.limit) return;
    for (const key of this.#kept.keys()) {
      this.#take(key);
      if (this.#bytes + bytes <= this.limit * AFTER_EVICTION) return;
    }
  }

  #keep(kept: Kept): void {
    this.#kept.set(kept.key, kept);
    this.#bytes += sizeOf(kept);
  }

  /** Removes an entry, and returns it unless it has expired. */
  #take(key: string): Kept | undefined {
    const kept = this.#kept.get(key);
    if (kept === undefined) return undefined;
    this.#kept.delete(key);
    this.#bytes -= sizeOf(kept);
    return kept.until > this.#clock.now() ? kept : undefined;
  }
}

function sizeOf({ key, value }: Pick<KvEntry, "key" | "value">): number {
  return OVERHEAD + 2 * key.length + value.length;
}
