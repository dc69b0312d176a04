/**
 * Selects the buckets and tables that a backup, a restore or a copy covers.
 *
 * @module
 */

import { internalBucketOf } from "../../os/store/abilities.ts";

/** The values of `--buckets` and `--except`. A name that ends in `*` matches all names with that prefix. */
export interface BucketSelection {
  /** The buckets to include. If the list is empty, all are included. */
  readonly buckets: readonly string[];
  /** The buckets to exclude. */
  readonly except: readonly string[];
}

/** The selection of all buckets. */
export const ALL_BUCKETS: BucketSelection = { buckets: [], except: [] };

/** Whether a selection may leave out a bucket. */
export function isPartial({ buckets, except }: BucketSelection): boolean {
  return buckets.length + except.length > 0;
}

/**
 * Returns the name by which a key is selected, usually that of its bucket. The buckets of one muon feature form one
 * group: `muon.config.log` belongs to `muon.config`.
 */
export function bucketGroupOf(key: string): string {
  return internalBucketOf(key) ?? key.split("/", 1)[0]!;
}

/** Whether a name or pattern in a {@link BucketSelection} matches a result of {@link bucketGroupOf}. */
export function matchesBucketGroup(name: string, group: string): boolean {
  return name.endsWith("*") ? group.startsWith(name.slice(0, -1)) : group === name;
}

/** Whether a selection includes a key. */
export function isKeySelected({ buckets, except }: BucketSelection, key: string): boolean {
  const group = bucketGroupOf(key);
  const isNamed = (name: string): boolean => matchesBucketGroup(name, group);
  return (buckets.length === 0 || buckets.some(isNamed)) && !except.some(isNamed);
}
