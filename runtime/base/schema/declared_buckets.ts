/**
 * The buckets and tables that a program has declared, so that `muon check` can compare their schemas. A handler may use a
 * bucket that its service does not list in `uses`, so the declarations are collected for the whole process.
 *
 * @module
 */

import type { AnyResource } from "../model/resource.ts";
import type { AnySchema } from "./schema.ts";

/** A bucket or table, as a program declares it. */
export interface DeclaredBucket {
  /** Whether it is a bucket, declared with `kv`, or a table, declared with `table`. */
  readonly kind: "bucket" | "table";
  /** The name of the bucket or table in the store. */
  readonly name: string;
  /** The schema of the stored values. */
  readonly schema: AnySchema;
}

/** A bucket or table, as `Debug.Describe` returns it. */
export interface BucketDescription extends Omit<DeclaredBucket, "schema"> {
  /** JSON Schema of a stored value; `{}` if the schema cannot be converted. */
  readonly value: Record<string, unknown>;
}

/**
 * The maximum number of declarations that are collected. A limit is needed because a handler may declare a bucket in
 * each call.
 */
const MAX_DECLARATIONS = 1_000;

/** A resource, which has its declaration if it is a bucket or a table. */
type BucketResource = AnyResource & { declaredBucket?: DeclaredBucket };

const processBuckets: DeclaredBucket[] = [];

/**
 * Records the declaration of a bucket or table. muon's own buckets are left out, because muon migrates their values
 * itself.
 */
export function declareBucket(resource: BucketResource, bucket: DeclaredBucket): void {
  if (bucket.name.startsWith("muon.")) return;
  resource.declaredBucket = bucket;
  if (processBuckets.length < MAX_DECLARATIONS) processBuckets.push(bucket);
}

/** Returns the buckets and tables in `uses`, and those with other names that the process has declared so far. */
export function declaredBuckets(uses: readonly BucketResource[] = []): readonly DeclaredBucket[] {
  const listedBuckets = uses.flatMap<DeclaredBucket>(({ declaredBucket }) => declaredBucket ?? []);
  const listedBucketNames = new Set(listedBuckets.map(({ name }) => name));
  return [...listedBuckets, ...processBuckets.filter(({ name }) => !listedBucketNames.has(name))];
}
