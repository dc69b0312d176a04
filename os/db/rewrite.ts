/**
 * Migrates the stored values of a bucket or table to the current schema, while other processes go on writing.
 *
 * @module
 */

import { withTrackedCalls } from "../../runtime/client/detachment.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { callRepeatedFunction, refuseRepeatedEffect } from "../../runtime/base/model/repeated_function.ts";
import { text, utf8 } from "../../runtime/base/util/bytes.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { type BucketCore, bucketCoreOf, parseEntryValue } from "../kv/bucket.ts";
import type { Bucket, InvalidEntry } from "../kv/bucket_types.ts";
import {
  type BucketOptions,
  checkStoreSupportsWrite,
  commitWrite,
  fencesFor,
  isRevisionConflict,
} from "../kv/bucket_writes.ts";
import { checkInvalidDates, invalidDatePathsOf, toStoredJson } from "../kv/message_values.ts";
import { isSameValue, type StoredValue } from "../kv/stored_value.ts";
import type { StoreCall } from "../kv/stores.ts";
import { CONFLICT } from "../kv/key_mutexes.ts";
import { fullFeaturedStoreNames } from "../store/abilities.ts";
import type { Kv, KvEntry } from "../store/kv.ts";
import { duplicateField, PAGE_BYTES } from "../store/search.ts";
import { upgradeStoredValue } from "./internal/upgraded_value.ts";
import { countReplacedFields } from "./internal/replaced_fields.ts";

/** The number of values that are written concurrently. The stores combine concurrent writes. */
const CONCURRENT_WRITES = 100;
/** The number of values between two progress reports. */
const VALUES_PER_REPORT = 1_000;

/** The progress of {@link rewrite}. */
export interface RewriteProgress {
  /** The number of values that have been read. */
  readonly read: number;
  /** The number of values that have been changed. */
  readonly written: number;
  /** The number of values that cannot be converted. They stay as they are. */
  readonly invalid: number;
  /**
   * For each top-level field, the number of stored values in which that field was replaced or removed. An added default
   * does not count. This property is enumerable only with `dryRun`.
   */
  readonly replaced?: Readonly<Record<string, number>>;
}

/** Options of {@link rewrite}. */
export interface RewriteOptions {
  /**
   * Reports what the rewrite would do, and writes nothing. A dry run cannot detect that two values would become
   * duplicates. @default {false}
   */
  readonly dryRun?: boolean;
  /** Called and awaited after about every 1,000 values, and at the end. @default {a line in the log} */
  readonly onProgress?: (progress: RewriteProgress) => unknown;
  /**
   * Called and awaited for each value that cannot be converted.
   *
   * @default {a warning in the log, and `rewrite` fails once it has converted the other values}
   */
  readonly onInvalid?: (entry: InvalidEntry) => unknown;
}

type ConvertFunction = (stored: never) => unknown;

/**
 * Converts all values of a bucket or table with a function, and adds the schema's defaults. Without a function, it only
 * adds the missing fields. It preserves expiry times and unknown fields, loses no concurrent write, and can safely run
 * again.
 *
 * @param convert Receives a value as it is stored, and returns the new value. It is called several times for each
 *   value, and must leave an already converted value unchanged. Its result is stored in the schema's spelling, such as in lower case.
 * @throws {TypeError} If `convert` changes its own result again.
 * @throws {MuonError} `unimplemented`, if the store cannot preserve expiry times; `failed_precondition`, if some values
 *   cannot be converted and there is no `onInvalid`.
 *
 * @example
 * ```ts
 * await rewrite(mesh.use(bookings), ({ note, ...row }) => ({ ...row, wish: note ?? row.wish }));
 * ```
 */
export async function rewrite<Stored = Record<string, unknown>>(
  bucket: Pick<Bucket<unknown>, "list">,
  convert?: (stored: Stored) => unknown,
  options: RewriteOptions = {},
): Promise<RewriteProgress> {
  checkOptionNames(options, { names: ["onProgress", "onInvalid", "dryRun"], of: "rewrite" });
  if (convert !== undefined && typeof convert !== "function") {
    throw new TypeError(
      "The second argument of rewrite must be a function. Without one, write rewrite(bucket, undefined, options)",
    );
  }
  refuseRepeatedEffect("call rewrite");
  const rewriter = new Rewriter(
    bucketCoreOf(bucket, "rewrite(mesh.use(bucket))"),
    convert,
    Boolean(options.dryRun),
  );
  return await (rewriter.call === undefined ? rewriter : withTrackedCalls(rewriter, rewriter.call)).run(
    options,
  );
}

/**
 * The error for a `convert` function that changes its own result again. It aborts the whole rewrite, unlike an error
 * about one value.
 */
class UnstableConversion extends TypeError {}

class Rewriter {
  readonly call: StoreCall | undefined;
  readonly #bucket: BucketCore;
  readonly #options: BucketOptions;
  readonly #convert: ConvertFunction | undefined;
  readonly #isDryRun: boolean;
  readonly #replacedCounts = new Map<string, number>();

  constructor(bucket: BucketCore, convert: ConvertFunction | undefined, isDryRun: boolean) {
    ({ options: this.#options, call: this.call } = bucket.binding());
    this.#bucket = bucket;
    this.#convert = convert;
    this.#isDryRun = isDryRun;
  }

  async run({ onProgress, onInvalid }: RewriteOptions): Promise<RewriteProgress> {
    const { name, store } = this.#options;
    const kv = await store.use((kv) => Promise.resolve(kv), this.call);
    if (!kv.can.keepTtl) {
      const message = `The store ${store.url} cannot keep the expiries of ${name} in a rewrite. Choose ${
        fullFeaturedStoreNames(kv)
      }`;
      throw new MuonError("unimplemented", message, { id: "muon.kv" });
    }
    const logFields = { bucket: name, store: store.url, ...this.#isDryRun && { dryRun: true } };
    if (!this.#isDryRun) await this.#bucket.withPublicErrors(Promise.resolve(this.#bucket.prepareWrite()));
    if (this.#convert !== undefined) {
      await this.#checkConvertOnAll((checkedCount) =>
        store.log.info("trying the function of rewrite", { ...logFields, checked: checkedCount })
      );
    }
    onProgress ??= ({ replaced, ...counts }) =>
      store.log.info("rewriting", { ...logFields, ...counts, replaced });
    const reportInvalid = onInvalid ??
      (({ key, error }) =>
        store.log.warn("a value cannot be rewritten", { bucket: name, key, reason: error.detail }));
    const progress = { read: 0, written: 0, invalid: 0 };
    let firstError: MuonError | undefined;
    for await (const batch of this.#readBatches()) {
      for (const outcome of await Promise.allSettled(batch.map((entry) => this.#rewriteEntry(kv, entry)))) {
        if (outcome.status === "rejected") throw outcome.reason;
        if (outcome.value === "written") progress.written++;
        else if (outcome.value !== "skipped") {
          progress.invalid++;
          firstError ??= outcome.value.error;
          await reportInvalid(outcome.value);
        }
        if (++progress.read % VALUES_PER_REPORT === 0) await onProgress(this.#buildProgressReport(progress));
      }
    }
    await onProgress(this.#buildProgressReport(progress));
    if (progress.read === 0) {
      store.log.warn("rewrite has found no values: check the store and the namespace", logFields);
    }
    if (firstError === undefined || onInvalid !== undefined) return this.#buildProgressReport(progress);
    const message =
      `${progress.invalid} of ${progress.read} values of ${name} cannot be rewritten. The first: ${firstError.detail}`;
    throw new MuonError("failed_precondition", message, { id: "muon.kv" });
  }

  /**
   * Builds a progress report. `replaced` is enumerable only in a dry run, because programs compare the report of a real
   * run with an object of just the three counts.
   */
  #buildProgressReport(counts: RewriteProgress): RewriteProgress {
    const value = Object.fromEntries(this.#replacedCounts);
    return Object.defineProperty({ ...counts }, "replaced", {
      value,
      enumerable: this.#isDryRun,
      writable: true,
    });
  }

  async *#readBatches(): AsyncGenerator<readonly KvEntry[], void> {
    const { name, store } = this.#options;
    const batch: KvEntry[] = [];
    let bytes = 0;
    for await (const entry of store.list(`${name}/`, { call: this.call })) {
      if (batch.length === 0) this.call?.signal.throwIfAborted();
      bytes += entry.value.length;
      if (batch.push(entry) < CONCURRENT_WRITES && bytes < PAGE_BYTES) continue;
      yield batch.splice(0);
      bytes = 0;
    }
    yield batch;
  }

  /**
   * Tries `convert` on all values before the first write. A careless rename erases the new field of values that already
   * have it, but only a value in the old format reveals that bug. By then, the values before it would have lost the
   * field.
   */
  async #checkConvertOnAll(report: (checkedCount: number) => void): Promise<void> {
    let checkedCount = 0;
    for await (const batch of this.#readBatches()) {
      for (const entry of batch) {
        try {
          const { json } = await this.#applyConvert(entry.key, parseEntryValue(entry.key, entry.value));
          if (!await this.#leavesUnchanged(entry.key, json)) await this.#newValue(entry);
        } catch (error) {
          if (error instanceof UnstableConversion) throw error;
        }
        if (++checkedCount % VALUES_PER_REPORT === 0) report(checkedCount);
      }
    }
  }

  async #rewriteEntry(kv: Kv, listed: KvEntry): Promise<"written" | "skipped" | InvalidEntry> {
    const outcome = await this.#tryRewrite(kv, listed);
    if (outcome !== CONFLICT) return outcome;
    const { store } = this.#options;
    return await store.keyMutexes.retry([listed.key], async () => {
      const entry = await store.use((kv, options) => kv.get(listed.key, options), this.call);
      return entry === undefined ? "skipped" : await this.#tryRewrite(kv, entry);
    }, this.call);
  }

  async #tryRewrite(kv: Kv, entry: KvEntry): Promise<"written" | "skipped" | InvalidEntry | typeof CONFLICT> {
    const [bucket, key] = [this.#options, entry.key.slice(this.#options.name.length + 1)];
    const fences = fencesFor(bucket, this.call);
    let isSent = false;
    try {
      const value = await this.#newValue(entry);
      // Skip `storedInput` in a dry run, because it may create an index.
      const row = value.isInput && !this.#isDryRun
        ? withFieldsOf(await this.#bucket.storedInput(key, value), value)
        : value;
      this.#bucket.checkValue(key, row);
      const storedValue = parseEntryValue(entry.key, entry.value);
      if (isSameValue(row.stored, storedValue)) return "skipped";
      const step = { key: entry.key, value: utf8(row.json), revision: entry.revision, keepTtl: true };
      checkStoreSupportsWrite(kv, { bucket, step, fences });
      isSent = true;
      if (!this.#isDryRun) {
        await this.#bucket.withPublicErrors(commitWrite({ bucket, step, fences }, this.call));
      }
      countReplacedFields(this.#replacedCounts, storedValue, row.stored);
      return "written";
    } catch (error) {
      if (isSent && isRevisionConflict(error)) return CONFLICT;
      if (isSent ? duplicateField(error) === undefined : error instanceof UnstableConversion) throw error;
      return this.#bucket.invalidEntry(entry, error);
    }
  }

  async #newValue({ key, value }: KvEntry): Promise<StoredValue> {
    const storedValue = parseEntryValue(key, value);
    if (this.#convert === undefined) {
      return await upgradeStoredValue(this.#options.schema, text(value), { key, respells: false });
    }
    const result = await this.#applyConvertAndSchema(key, storedValue);
    if (await this.#leavesUnchanged(key, result.json)) return result;
    // Compare again with the schema applied, because `convert` may omit a field that the schema then adds back.
    const secondResult = await this.#applyConvertAndSchema(key, JSON.parse(result.json)).catch(
      (): undefined => undefined,
    );
    if (isSameValue(secondResult?.stored, result.stored)) return result;
    throw new UnstableConversion(
      `The function of rewrite must leave a converted value unchanged, but it changes or refuses its own result for ${key}`,
    );
  }

  async #leavesUnchanged(key: string, json: string): Promise<boolean> {
    const secondResult = await this.#applyConvert(key, JSON.parse(json)).catch((): undefined => undefined);
    return secondResult !== undefined &&
      (secondResult.json === json || isSameValue(JSON.parse(secondResult.json), JSON.parse(json)));
  }

  async #applyConvertAndSchema(key: string, stored: unknown): Promise<StoredValue> {
    const { value, json } = await this.#applyConvert(key, stored);
    const result = await upgradeStoredValue(this.#options.schema, json, { key, respells: true });
    if (json.includes("null")) checkInvalidDates(invalidDatePathsOf(value), result.read, key);
    return result;
  }

  async #applyConvert(
    key: string,
    stored: unknown,
  ): Promise<{ readonly value: unknown; readonly json: string }> {
    const value = await callRepeatedFunction("rewrite", () => this.#convert!(stored as never));
    const json = await toStoredJson(this.#options.schema, value, key);
    if (json === undefined) throw new TypeError(`The function of rewrite has returned no value for ${key}`);
    return { value, json };
  }
}

/** Returns a value with the fields that a table has added for its indexes. Its own fields stay as they are. */
function withFieldsOf(indexable: StoredValue, value: StoredValue): StoredValue {
  if (indexable === value) return value;
  const stored = { ...Object(indexable.stored), ...Object(value.stored) };
  return { ...value, json: JSON.stringify(stored), stored };
}
