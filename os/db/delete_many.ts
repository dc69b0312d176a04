/**
 * Deletes many entries of a bucket or table while other processes go on writing.
 *
 * @module
 */

import { withTrackedCalls } from "../../runtime/client/detachment.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { refuseRepeatedEffect } from "../../runtime/base/model/repeated_function.ts";
import { type BucketCore, bucketCoreOf } from "../kv/bucket.ts";
import type { Bucket } from "../kv/bucket_types.ts";
import {
  type BucketOptions,
  checkStoreSupportsWrite,
  commitWrite,
  fencesFor,
  isRevisionConflict,
} from "../kv/bucket_writes.ts";
import type { StoreCall } from "../kv/stores.ts";
import { CONFLICT } from "../kv/key_mutexes.ts";
import { type Fence, fenceConditionOf } from "../store/fence.ts";
import type { KvEntry, KvStep } from "../store/kv.ts";
import { fullKeyOf } from "../store/names.ts";
import type { AnyQuery, Query } from "../store/search.ts";
import { type Table, TableCore } from "./table.ts";
import type { TableSearch } from "./internal/table_search.ts";

/**
 * The maximum number of entries in one commit. It is limited because the other writes of this process wait for each
 * commit.
 */
const MAX_ENTRIES_PER_COMMIT = 500;
/** The number of entries that are deleted concurrently if each entry needs its own commit. */
const CONCURRENT_DELETES = 50;

/** The key of an entry, with the revision at which it was read. */
type KeyAndRevision = Pick<KvEntry, "key" | "revision">;

/**
 * Deletes the rows of a table that match `where`, and returns their number.
 *
 * It deletes in batches, and is not a transaction: after an error, call it again. A row that changes meanwhile is
 * deleted only if it still matches. A row that is written meanwhile may remain. Rows that do not fit the schema are
 * deleted, too.
 *
 * @throws {MuonError} `invalid_argument`, if `where` is empty or invalid.
 *
 * @example
 * ```ts
 * await deleteMany(ctx.use(orders), { where: { customer: "ann" } });
 * ```
 */
export function deleteMany<T>(
  table: Table<T>,
  which: { readonly where: NonNullable<Query<NoInfer<T>>["where"]>; readonly prefix?: never },
): Promise<number>;
/**
 * Deletes the entries of a bucket or table whose keys begin with `prefix`, and returns their number.
 *
 * @throws {MuonError} `invalid_argument`, if `prefix` is empty.
 */
export function deleteMany(
  bucket: Pick<Bucket<unknown>, "list">,
  which: { readonly prefix: string; readonly where?: never },
): Promise<number>;
export async function deleteMany(
  bucket: unknown,
  which: { readonly where?: object; readonly prefix?: string },
): Promise<number> {
  refuseRepeatedEffect("call deleteMany", "Call it afterwards, or delete each key with tx.use(bucket)");
  const core = bucketCoreOf(bucket, "deleteMany(ctx.use(bucket), { prefix })");
  const { where, prefix } = checkedSelection(which);
  const deleter = new Deleter(core);
  const trackedDeleter = deleter.call === undefined ? deleter : withTrackedCalls(deleter, deleter.call);
  if (prefix !== undefined) return await trackedDeleter.byPrefix(prefix);
  if (core instanceof TableCore) return await trackedDeleter.byWhere(core, where as AnyQuery["where"]);
  throw new TypeError("Only a table can be searched with where. For a bucket, pass a prefix to deleteMany");
}

/**
 * Checks that exactly one of `where` and `prefix` is given, and is not empty. A missing or misspelt condition must not
 * delete more than was meant.
 */
function checkedSelection<Selection extends { readonly where?: object; readonly prefix?: string }>(
  selection: Selection,
): Selection {
  const [[name, value] = [], extraOption] = Object.entries(Object(selection));
  const isPrefix = name === "prefix" && typeof value === "string" && value !== "";
  const isWhere = name === "where" && typeof value === "object" && Object.keys(value ?? {}).length > 0;
  if (extraOption === undefined && (isPrefix || isWhere)) return selection;
  const description = extraOption === undefined && (name === "where" || name === "prefix")
    ? `a ${name} that is empty or of another type`
    : Object.keys(Object(selection)).join(" and ").slice(0, 100) || "neither";
  throw new MuonError("invalid_argument", `deleteMany takes either where or prefix, and got ${description}`, {
    id: "muon.kv",
  });
}

class Deleter {
  readonly call: StoreCall | undefined;
  readonly #bucket: BucketOptions;
  readonly #fences: readonly Fence[];
  #search: TableSearch | undefined;
  #deletedCount = 0;

  constructor(bucket: BucketCore) {
    ({ options: this.#bucket, call: this.call } = bucket.binding());
    this.#fences = fencesFor(this.#bucket, this.call);
  }

  async byPrefix(prefix: string): Promise<number> {
    const { name, store } = this.#bucket;
    const batch: KeyAndRevision[] = [];
    for await (const { key, revision } of store.list(fullKeyOf(name, prefix), { call: this.call })) {
      if (batch.push({ key, revision }) === MAX_ENTRIES_PER_COMMIT) await this.#delete(batch.splice(0));
    }
    await this.#delete(batch);
    return this.#deletedCount;
  }

  async byWhere(table: TableCore, where: AnyQuery["where"]): Promise<number> {
    this.#search = await table.search({ where: where! });
    for await (const page of this.#search.findAll()) await this.#delete(page);
    return this.#deletedCount;
  }

  async #delete(entries: readonly KeyAndRevision[]): Promise<void> {
    const { can } = await this.#bucket.store.use((kv) => Promise.resolve(kv), this.call);
    const commitCapacity = Math.min(MAX_ENTRIES_PER_COMMIT, can.steps - this.#fences.length);
    const batchSize = commitCapacity > 1 ? commitCapacity : CONCURRENT_DELETES;
    for (let start = 0; start < entries.length; start += batchSize) {
      this.call?.signal.throwIfAborted();
      const batch = entries.slice(start, start + batchSize);
      if (commitCapacity > 1) await this.#deleteTogether(batch);
      else await this.#deleteEach(batch);
    }
  }

  /**
   * Deletes entries in one commit. If any entry has changed, the store refuses the whole commit, so the batch is then
   * halved repeatedly, which finds that entry in a few commits.
   */
  async #deleteTogether(entries: readonly KeyAndRevision[]): Promise<void> {
    if (entries.length === 1) return await this.#deleteEach(entries);
    const [bucket, fences, steps] = [this.#bucket, this.#fences, entries.map(deleteStepOf)];
    const revision = await bucket.store.use(
      (kv, options) => {
        checkStoreSupportsWrite(kv, { bucket, step: steps[0]!, fences });
        return kv.commit([...steps, ...fences.map(fenceConditionOf)], options);
      },
      this.call,
      `delete ${bucket.name}`,
    );
    if (revision !== undefined) return void (this.#deletedCount += entries.length);
    const halfLength = Math.ceil(entries.length / 2);
    for (const part of [entries.slice(0, halfLength), entries.slice(halfLength)]) {
      await this.#deleteTogether(part);
    }
  }

  /** Deletes each entry in its own commit. Waits for all deletions to finish before it returns or throws. */
  async #deleteEach(entries: readonly KeyAndRevision[]): Promise<void> {
    const outcomes = await Promise.allSettled(entries.map((entry) => this.#deleteOne(entry)));
    for (const outcome of outcomes) if (outcome.status === "rejected") throw outcome.reason;
  }

  async #deleteOne(listed: KeyAndRevision): Promise<void> {
    if (await this.#tryDelete(listed) !== CONFLICT) return;
    const { store } = this.#bucket;
    await store.keyMutexes.retry([listed.key], async () => {
      const entry = await store.use((kv, options) => kv.get(listed.key, options), this.call);
      const matches = entry !== undefined && await this.#search?.matches(entry) !== false;
      return matches ? await this.#tryDelete(entry) : undefined;
    }, this.call);
  }

  async #tryDelete(entry: KeyAndRevision): Promise<typeof CONFLICT | undefined> {
    try {
      await commitWrite({ bucket: this.#bucket, step: deleteStepOf(entry), fences: this.#fences }, this.call);
      this.#deletedCount++;
    } catch (error) {
      if (isRevisionConflict(error)) return CONFLICT;
      throw error;
    }
  }
}

function deleteStepOf({ key, revision }: KeyAndRevision): KvStep {
  return { key, value: null, revision };
}
