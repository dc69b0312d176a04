/**
 * Deletes many entries of a bucket or table, beside live writers.
 *
 * @module
 */

import { counted } from "../../runtime/client/detachment.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { openTransaction, warnOfEscape } from "../../runtime/model/open_transaction.ts";
import { BucketCore, coreOf } from "../kv/bucket.ts";
import type { Bucket } from "../kv/bucket_types.ts";
import { type BucketOptions, checkWrite, commitWrite, fencesFor, isConflict } from "../kv/bucket_writes.ts";
import type { StoreCall } from "../kv/stores.ts";
import { CONFLICT } from "../kv/turns.ts";
import type { DbFilter } from "../store/db.ts";
import { conditionOf, type Fence } from "../store/fence.ts";
import type { KvEntry, KvStep } from "../store/kv.ts";
import { search } from "../store/memory_search.ts";
import { keyIn } from "../store/names.ts";
import type { AnyQuery, Query } from "../store/query.ts";
import { type Table, TableCore } from "./table.ts";

/** The most entries in one commit. Other writes of this process wait for each commit. */
const BATCH = 500;
/** Number of entries that are deleted at once if each needs a commit of its own. */
const AT_ONCE = 50;

/** An entry as it was read. */
type Found = Pick<KvEntry, "key" | "revision">;

/**
 * Deletes the rows of a table that match `where`, and returns their number.
 *
 * It works in batches, and is no transaction: after an error, call it again. A row that changes meanwhile is deleted only if it
 * still matches. A row that is written meanwhile may stay. Rows that do not fit the schema are deleted, too.
 *
 * @throws {MuonError} `invalid_argument`, if `where` is empty or invalid, or if a bound of a date field is no date.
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
  if (!(bucket instanceof BucketCore) && openTransaction()?.hasEnded === false) {
    throw new TypeError(
      "deleteMany cannot be a part of a transaction, because it commits in batches. " +
        "Call deleteMany(ctx.use(bucket), …) after the transaction, or delete each key with tx.use(bucket).delete(key)",
    );
  }
  const core = coreOf(bucket, "deleteMany(ctx.use(bucket), { prefix })");
  const { where, prefix } = checked(which);
  const deleter = new Deleter(core);
  const work = deleter.call === undefined ? deleter : counted(deleter, deleter.call);
  if (prefix !== undefined) return await work.byPrefix(prefix);
  if (core instanceof TableCore) return await work.byWhere(core, where as AnyQuery["where"]);
  throw new TypeError("Only a table can be searched with where. For a bucket, pass a prefix to deleteMany");
}

/** A condition that is missing or misspelt must not delete more than was meant. */
function checked<Which extends { readonly where?: object; readonly prefix?: string }>(which: Which): Which {
  const [[name, value] = [], other] = Object.entries(Object(which));
  const isPrefix = name === "prefix" && typeof value === "string" && value !== "";
  const isWhere = name === "where" && typeof value === "object" && Object.keys(value ?? {}).length > 0;
  if (other === undefined && (isPrefix || isWhere)) return which;
  const got = other === undefined && (name === "where" || name === "prefix")
    ? `a ${name} that is empty or of another type`
    : Object.keys(Object(which)).join(" and ").slice(0, 100) || "neither";
  throw new MuonError("invalid_argument", `deleteMany takes either where or prefix, and got ${got}`, {
    id: "muon.kv",
  });
}

class Deleter {
  readonly call: StoreCall | undefined;
  readonly #bucket: BucketOptions;
  readonly #fences: readonly Fence[];
  #filter: DbFilter | undefined;
  #deleted = 0;

  constructor(bucket: BucketCore) {
    ({ options: this.#bucket, call: this.call } = bucket.binding());
    this.#fences = fencesFor(this.#bucket, this.call);
    const transaction = openTransaction();
    if (transaction === undefined) return;
    const effect = `a deleteMany in ${this.#bucket.name}`;
    warnOfEscape(
      transaction,
      { effect, cure: "Call it after the transaction", context: this.call },
      this.#bucket.store.log,
    );
  }

  async byPrefix(prefix: string): Promise<number> {
    const { name, store } = this.#bucket;
    const batch: Found[] = [];
    for await (const { key, revision } of store.list(keyIn(name, prefix), { call: this.call })) {
      if (batch.push({ key, revision }) === BATCH) await this.#delete(batch.splice(0));
    }
    await this.#delete(batch);
    return this.#deleted;
  }

  async byWhere(table: TableCore, where: AnyQuery["where"]): Promise<number> {
    const filter = this.#filter = await table.compile({ where: where! }, { deletes: true });
    const order = await table.pages.fastestOrder(filter);
    // A write may move a row behind the cursor of that order. The order of keys then finds the few rows that are left.
    for (const query of order === undefined ? [filter] : [{ ...filter, order }, filter]) {
      for await (const page of table.pages.find(query)) await this.#delete(page);
    }
    return this.#deleted;
  }

  async #delete(entries: readonly Found[]): Promise<void> {
    const { can } = await this.#bucket.store.use((kv) => Promise.resolve(kv), this.call);
    const room = Math.min(BATCH, can.steps - this.#fences.length);
    const size = room > 1 ? room : AT_ONCE;
    for (let at = 0; at < entries.length; at += size) {
      this.call?.signal.throwIfAborted();
      const batch = entries.slice(at, at + size);
      if (room > 1) await this.#deleteTogether(batch);
      else await this.#deleteEach(batch);
    }
  }

  /** If an entry has changed, the store refuses the whole commit. Halves find that entry in a few commits. */
  async #deleteTogether(entries: readonly Found[]): Promise<void> {
    if (entries.length === 1) return await this.#deleteEach(entries);
    const [bucket, fences, steps] = [this.#bucket, this.#fences, entries.map(stepOf)];
    const revision = await bucket.store.use(
      (kv, options) => {
        checkWrite(kv, { bucket, step: steps[0]!, fences });
        return kv.commit([...steps, ...fences.map(conditionOf)], options);
      },
      this.call,
      `delete ${bucket.name}`,
    );
    if (revision !== undefined) return void (this.#deleted += entries.length);
    const half = Math.ceil(entries.length / 2);
    for (const part of [entries.slice(0, half), entries.slice(half)]) await this.#deleteTogether(part);
  }

  /** Ends only when no deletion is under way, also after an error. */
  async #deleteEach(entries: readonly Found[]): Promise<void> {
    const outcomes = await Promise.allSettled(entries.map((entry) => this.#deleteOne(entry)));
    for (const outcome of outcomes) if (outcome.status === "rejected") throw outcome.reason;
  }

  async #deleteOne(found: Found): Promise<void> {
    if (await this.#attempt(found) !== CONFLICT) return;
    const { store } = this.#bucket;
    await store.turns.retry([found.key], async () => {
      const entry = await store.use((kv, options) => kv.get(found.key, options), this.call);
      return entry !== undefined && this.#matches(entry) ? await this.#attempt(entry) : undefined;
    }, this.call?.signal);
  }

  #matches(entry: KvEntry): boolean {
    return this.#filter === undefined || search([entry], { ...this.#filter, limit: 1 }).length === 1;
  }

  async #attempt(entry: Found): Promise<typeof CONFLICT | undefined> {
    try {
      await commitWrite({ bucket: this.#bucket, step: stepOf(entry), fences: this.#fences }, this.call);
      this.#deleted++;
    } catch (error) {
      if (isConflict(error)) return CONFLICT;
      throw error;
    }
  }
}

function stepOf({ key, revision }: Found): KvStep {
  return { key, value: null, revision };
}
