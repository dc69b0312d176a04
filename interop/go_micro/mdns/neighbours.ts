/**
 * The nodes that a watch has discovered on the link. Does no I/O.
 *
 * @module
 */

import { mergeRecords } from "../../../runtime/base/model/record/record_set.ts";
import { sameRecord, type ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { keyOf } from "./form.ts";

/** Polls in a row that a node may miss; with one more it counts as dead (RFC 6762 §10.5). */
export const MAX_MISSED = 2;
/** Part of a node's time to live after which it is queried again (RFC 6762 §5.2). */
const REFRESH_AT = 0.8;
/** Longest time to live that is accepted, in ms. */
export const MAX_LIFETIME = 3_600_000;

/** Most nodes that are kept. */
export const MAX_NEIGHBOURS = 4_096;

interface Neighbour {
  readonly record: ServiceRecord;
  readonly heard: number;
  readonly lifetime: number;
  readonly missed: number;
}

/** Called with the new record of a service in one version; `undefined`: it has no nodes. */
export type Changed = (name: string, version: string, record: ServiceRecord | undefined) => void;

/**
 * Keeps nodes until they say goodbye, their time to live ends, or they miss three polls in a row.
 *
 * @example
 * ```ts
 * const neighbours = new Neighbours((name, version, record) => hub.set(name, version, record));
 * neighbours.hear(record, { ttl: 120_000, now });
 * ```
 */
export class Neighbours {
  readonly #changed: Changed;
  readonly #known = new Map<string, Neighbour>();
  #polled = -Infinity;

  /** @param changed Called after each change. */
  constructor(changed: Changed) {
    this.#changed = changed;
  }

  /** When the next node expires. */
  get due(): number {
    let due = Infinity;
    for (const { heard, lifetime } of this.#known.values()) due = Math.min(due, heard + lifetime);
    return due;
  }

  /** When the next node must be queried again, before it expires. */
  get stale(): number {
    let stale = Infinity;
    for (const { heard, lifetime } of this.#known.values()) {
      stale = Math.min(stale, heard + REFRESH_AT * lifetime);
    }
    return stale;
  }

  /** The names of all services known. */
  get services(): Set<string> {
    return new Set([...this.#known.values()].map(({ record }) => record.name));
  }

  /**
   * Adds or updates a node that was heard on the link.
   *
   * @param record A service with one node.
   * @param options `ttl`: its time to live, in ms; 0: it is gone. `now`: the time.
   * @returns `false` if it is not kept, as there are {@link MAX_NEIGHBOURS} already.
   */
  hear(record: ServiceRecord, options: { readonly ttl: number; readonly now: number }): boolean {
    const { ttl, now } = options;
    const key = keyOf(record);
    if (ttl === 0) {
      if (this.#known.delete(key)) this.#publish([record]);
      return true;
    }
    const before = this.#known.get(key)?.record;
    if (before === undefined && this.#known.size >= MAX_NEIGHBOURS) return false;
    this.#known.set(key, { record, heard: now, lifetime: Math.min(ttl, MAX_LIFETIME), missed: 0 });
    if (before === undefined || !sameRecord(before, record)) this.#publish([record]);
    return true;
  }

  /** Removes expired nodes. */
  expire(now: number): void {
    this.#drop(({ heard, lifetime }) => heard + lifetime <= now);
  }

  /** Begins a poll. Nodes that were not heard since the previous one have missed it. */
  poll(now: number): void {
    for (const [key, each] of this.#known) {
      if (each.heard < this.#polled) this.#known.set(key, { ...each, missed: each.missed + 1 });
    }
    this.#polled = now;
    this.#drop(({ missed }) => missed > MAX_MISSED);
  }

  /** Removes services that nobody watches any more. */
  retain(wanted: (service: string) => boolean): void {
    this.#drop(({ record }) => !wanted(record.name));
  }

  #drop(over: (neighbour: Neighbour) => boolean): void {
    const dropped: ServiceRecord[] = [];
    for (const [key, each] of this.#known) {
      if (!over(each)) continue;
      this.#known.delete(key);
      dropped.push(each.record);
    }
    if (dropped.length > 0) this.#publish(dropped);
  }

  #publish(touched: readonly ServiceRecord[]): void {
    const keys = new Map(
      touched.map(({ name, version }) => [JSON.stringify([name, version]), { name, version }]),
    );
    for (const { name, version } of keys.values()) {
      const records = [];
      for (const { record } of this.#known.values()) {
        if (record.name === name && record.version === version) records.push(record);
      }
      this.#changed(name, version, mergeRecords(records)[0]);
    }
  }
}
