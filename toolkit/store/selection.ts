/**
 * The buckets and tables that a backup, a restore or a copy is about.
 *
 * @module
 */

import { partOf } from "../../os/store/abilities.ts";

/** The values of `--buckets` and `--except`. A name that ends in `*` stands for all names that begin so. */
export interface Selection {
  /** Only these buckets; empty: all. */
  readonly buckets: readonly string[];
  /** Not these buckets. */
  readonly except: readonly string[];
}

/** Chooses each bucket. */
export const EVERYTHING: Selection = { buckets: [], except: [] };

/** Whether a selection may leave out a bucket. */
export function isPartial({ buckets, except }: Selection): boolean {
  return buckets.length + except.length > 0;
}

/** Returns the name by which a key is chosen. A part of muon stays whole: `muon.config.log` belongs to `muon.config`. */
export function groupOf(key: string): string {
  return partOf(key) ?? key.split("/", 1)[0]!;
}

/** Whether a name of a {@link Selection} stands for a result of {@link groupOf}. */
export function matches(name: string, group: string): boolean {
  return name.endsWith("*") ? group.startsWith(name.slice(0, -1)) : group === name;
}

/** Whether a selection has a key. */
export function isChosen({ buckets, except }: Selection, key: string): boolean {
  const group = groupOf(key);
  const isNamed = (name: string): boolean => matches(name, group);
  return (buckets.length === 0 || buckets.some(isNamed)) && !except.some(isNamed);
}
