/**
 * The buckets and tables that a program has declared, so that `muon check` can compare their schemas. A handler may use a
 * bucket that its service does not list in `uses`, so the declarations are collected for the whole process.
 *
 * @module
 */

import type { AnyResource } from "../resource.ts";
import type { AnySchema } from "./schema.ts";

/** A bucket or table, as a program declares it. */
export interface DeclaredBucket {
  /** Whether `kv` or `table` has declared it. */
  readonly kind: "bucket" | "table";
  /** Its name in the store. */
  readonly name: string;
  /** Schema of its values. */
  readonly schema: AnySchema;
}

/** A bucket or table, as `Debug.Describe` returns it. */
export interface BucketDescription extends Omit<DeclaredBucket, "schema"> {
  /** JSON Schema of a stored value; `{}` if the schema cannot be converted. */
  readonly value: Record<string, unknown>;
}

/** Most declarations that are collected. A handler may declare a bucket in each call. */
const MOST_DECLARATIONS = 1_000;

const ofProcess: DeclaredBucket[] = [];
const byResource = new WeakMap<AnyResource, DeclaredBucket>();

/** Notes the declaration of a bucket or table. muon's own buckets are left out: muon migrates their values itself. */
export function declareBucket(resource: AnyResource, bucket: DeclaredBucket): void {
  if (bucket.name.startsWith("muon.")) return;
  byResource.set(resource, bucket);
  if (ofProcess.length < MOST_DECLARATIONS) ofProcess.push(bucket);
}

/** Returns the buckets and tables in `uses`, and those with other names that the process has declared so far. */
export function declaredBuckets(uses: readonly AnyResource[] = []): readonly DeclaredBucket[] {
  const listed = uses.map((resource) => byResource.get(resource)).filter((bucket) => bucket !== undefined);
  const names = new Set(listed.map(({ name }) => name));
  return [...listed, ...ofProcess.filter(({ name }) => !names.has(name))];
}
