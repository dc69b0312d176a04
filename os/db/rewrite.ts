/**
 * Brings the stored values of a bucket or table to today's schema, beside live writers.
 *
 * @module
 */

import { counted } from "../../runtime/client/detachment.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { text, utf8 } from "../../runtime/util/bytes.ts";
import { warnOfNames } from "../../runtime/util/unknown_options.ts";
import { type BucketCore, coreOf, parse } from "../kv/bucket.ts";
import type { Bucket, InvalidEntry } from "../kv/bucket_types.ts";
import { type BucketOptions, checkWrite, commitWrite, fencesFor, isConflict } from "../kv/bucket_writes.ts";
import { checkInvalidDates, invalidDates, jsonFor } from "../kv/message_values.ts";
import { isSame, type StoredValue } from "../kv/stored_value.ts";
import type { StoreCall } from "../kv/stores.ts";
import { CONFLICT } from "../kv/turns.ts";
import { completeStores } from "../store/abilities.ts";
import type { Kv, KvEntry } from "../store/kv.ts";
import { PAGE_BYTES } from "../store/ranges.ts";
import { duplicateField } from "../store/unique.ts";
import { currentForm } from "./current_form.ts";
import { countReplaced } from "./replaced_fields.ts";

/** Number of values that are written at once. The stores combine such writes. */
const AT_ONCE = 100;
/** Number of values between two reports of the progress. */
const REPORT_EVERY = 1_000;

/** How far {@link rewrite} has come. */
export interface RewriteProgress {
  /** Number of values that it has looked at. */
  readonly read: number;
  /** Number of values that it has changed. */
  readonly written: number;
  /** Number of values that it cannot convert. They stay as they are. */
  readonly invalid: number;
  /**
   * For each top-level field, the number of stored values that it has replaced or removed. An added default does not count.
   * This member is enumerable only with `dryRun`.
   */
  readonly replaced?: Readonly<Record<string, number>>;
}

/** Options of {@link rewrite}. */
export interface RewriteOptions {
  /** Reports what it would do, and writes nothing. It cannot see that two values would become duplicates. @default {false} */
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

type Convert = (stored: never) => unknown;

/**
 * Stores the defaults and conversions of today's schema in all values of a bucket or table, so that queries see them. It
 * keeps expiries and unknown fields, loses no concurrent write, and can safely run again.
 *
 * @param convert Gets a value as it is stored, and returns the new value. It is called several times for each value, and must
 * leave a converted value unchanged.
 * @throws {TypeError} If `convert` changes its own result again.
 * @throws {MuonError} `unimplemented`, if the store cannot keep expiries; `failed_precondition`, see `onInvalid`.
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
  // A warning would come too late.
  const misspelt = Object.entries(Object(options)).find(([name, value]) => /^dry/i.test(name) && value);
  if (misspelt !== undefined && !options.dryRun) {
    throw new TypeError(`rewrite has no option ${misspelt[0]}: write dryRun`);
  }
  warnOfNames(options, { names: ["onProgress", "onInvalid", "dryRun"], of: "rewrite" });
  if (convert !== undefined && typeof convert !== "function") {
    throw new TypeError(
      "The second argument of rewrite must be a function. Without one, write rewrite(bucket, undefined, options)",
    );
  }
  const rewriter = new Rewriter(
    coreOf(bucket, "rewrite(mesh.use(bucket))"),
    convert,
    Boolean(options.dryRun),
  );
  return await (rewriter.call === undefined ? rewriter : counted(rewriter, rewriter.call)).run(options);
}

/** Ends the whole rewrite, unlike an error about one value. */
class UnstableConversion extends TypeError {}

class Rewriter {
  readonly call: StoreCall | undefined;
  readonly #bucket: BucketCore;
  readonly #options: BucketOptions;
  readonly #convert: Convert | undefined;
  readonly #isDry: boolean;
  readonly #replaced = new Map<string, number>();

  constructor(bucket: BucketCore, convert: Convert | undefined, isDry: boolean) {
    ({ options: this.#options, call: this.call } = bucket.binding());
    this.#bucket = bucket;
    this.#convert = convert;
    this.#isDry = isDry;
  }

  async run({ onProgress, onInvalid }: RewriteOptions): Promise<RewriteProgress> {
    const { name, store } = this.#options;
    const kv = await store.use((kv) => Promise.resolve(kv), this.call);
    if (!kv.can.keepTtl) {
      const message = `The store ${store.url} cannot keep the expiries of ${name} in a rewrite. Choose ${
        completeStores(kv)
      }`;
      throw new MuonError("unimplemented", message, { id: "muon.kv" });
    }
    const about = { bucket: name, store: store.url, ...this.#isDry && { dryRun: true } };
    if (!this.#isDry) await this.#bucket.explained(Promise.resolve(this.#bucket.prepareWrite()));
    if (this.#convert !== undefined) {
      await this.#checkAll((checked) =>
        store.log.info("trying the function of rewrite", { ...about, checked })
      );
    }
    onProgress ??= ({ replaced, ...counts }) =>
      store.log.info("rewriting", { ...about, ...counts, replaced });
    const reportInvalid = onInvalid ??
      (({ key, error }) =>
        store.log.warn("a value cannot be rewritten", { bucket: name, key, reason: error.detail }));
    const progress = { read: 0, written: 0, invalid: 0 };
    let firstError: MuonError | undefined;
    for await (const batch of this.#batches()) {
      for (const outcome of await Promise.allSettled(batch.map((entry) => this.#rewrite(kv, entry)))) {
        if (outcome.status === "rejected") throw outcome.reason;
        if (outcome.value === "written") progress.written++;
        else if (outcome.value !== "skipped") {
          progress.invalid++;
          firstError ??= outcome.value.error;
          await reportInvalid(outcome.value);
        }
        if (++progress.read % REPORT_EVERY === 0) await onProgress(this.#report(progress));
      }
    }
    await onProgress(this.#report(progress));
    if (progress.read === 0) {
      store.log.warn("rewrite has found no values: check the store and the namespace", about);
    }
    if (firstError === undefined || onInvalid !== undefined) return this.#report(progress);
    const message =
      `${progress.invalid} of ${progress.read} values of ${name} cannot be rewritten. The first: ${firstError.detail}`;
    throw new MuonError("failed_precondition", message, { id: "muon.kv" });
  }

  /** Programs compare the report of a real run with its three numbers, so `replaced` must not show there. */
  #report(counts: RewriteProgress): RewriteProgress {
    const value = Object.fromEntries(this.#replaced);
    return Object.defineProperty({ ...counts }, "replaced", {
      value,
      enumerable: this.#isDry,
      writable: true,
    });
  }

  async *#batches(): AsyncGenerator<readonly KvEntry[], void> {
    const { name, store } = this.#options;
    const batch: KvEntry[] = [];
    let bytes = 0;
    for await (const entry of store.list(`${name}/`, { call: this.call })) {
      bytes += entry.value.length;
      if (batch.push(entry) < AT_ONCE && bytes < PAGE_BYTES) continue;
      yield batch.splice(0);
      bytes = 0;
      this.call?.signal.throwIfAborted();
    }
    yield batch;
  }

  /**
   * Tries the function on all values before the first write. Only an old value shows that a careless rename erases the new
   * field, and the values before that one would have lost the field already.
   */
  async #checkAll(report: (checked: number) => void): Promise<void> {
    let checked = 0;
    for await (const batch of this.#batches()) {
      for (const entry of batch) {
        try {
          const { json } = await this.#converted(entry.key, parse(entry.key, entry.value));
          if (!await this.#leavesUnchanged(entry.key, json)) await this.#newValue(entry);
        } catch (error) {
          if (error instanceof UnstableConversion) throw error;
        }
        if (++checked % REPORT_EVERY === 0) report(checked);
      }
    }
  }

  async #rewrite(kv: Kv, listed: KvEntry): Promise<"written" | "skipped" | InvalidEntry> {
    const outcome = await this.#attempt(kv, listed);
    if (outcome !== CONFLICT) return outcome;
    const { store } = this.#options;
    return await store.turns.retry([listed.key], async () => {
      const entry = await store.use((kv, options) => kv.get(listed.key, options), this.call);
      return entry === undefined ? "skipped" : await this.#attempt(kv, entry);
    }, this.call?.signal);
  }

  async #attempt(kv: Kv, entry: KvEntry): Promise<"written" | "skipped" | InvalidEntry | typeof CONFLICT> {
    const [bucket, key] = [this.#options, entry.key.slice(this.#options.name.length + 1)];
    const fences = fencesFor(bucket, this.call);
    let isSent = false;
    try {
      const value = await this.#newValue(entry);
      // `storedInput` may create an index.
      const row = value.isInput && !this.#isDry ? await this.#bucket.storedInput(key, value) : value;
      this.#bucket.checkValue(key, row.stored);
      const stored = parse(entry.key, entry.value);
      if (isSame(row.stored, stored)) return "skipped";
      const step = { key: entry.key, value: utf8(row.json), revision: entry.revision, keepTtl: true };
      checkWrite(kv, { bucket, step, fences });
      isSent = true;
      if (!this.#isDry) await this.#bucket.explained(commitWrite({ bucket, step, fences }, this.call));
      countReplaced(this.#replaced, stored, row.stored);
      return "written";
    } catch (error) {
      if (isSent && isConflict(error)) return CONFLICT;
      if (isSent ? duplicateField(error) === undefined : error instanceof UnstableConversion) throw error;
      return this.#bucket.invalidEntry(entry, error);
    }
  }

  async #newValue({ key, value }: KvEntry): Promise<StoredValue> {
    const stored = parse(key, value);
    if (this.#convert === undefined) return await currentForm(this.#options.schema, text(value), key);
    const result = await this.#convertedForm(key, stored);
    if (await this.#leavesUnchanged(key, result.json)) return result;
    // The function may leave out what the schema then adds again.
    const again = await this.#convertedForm(key, JSON.parse(result.json)).catch((): undefined => undefined);
    if (isSame(again?.stored, result.stored)) return result;
    throw new UnstableConversion(
      `The function of rewrite must leave a converted value unchanged, but it changes or refuses its own result for ${key}`,
    );
  }

  async #leavesUnchanged(key: string, json: string): Promise<boolean> {
    const again = await this.#converted(key, JSON.parse(json)).catch((): undefined => undefined);
    return again !== undefined && (again.json === json || isSame(JSON.parse(again.json), JSON.parse(json)));
  }

  async #convertedForm(key: string, stored: unknown): Promise<StoredValue> {
    const { value, json } = await this.#converted(key, stored);
    const result = await currentForm(this.#options.schema, json, key);
    if (json.includes("null")) checkInvalidDates(invalidDates(value), result.read, key);
    return result;
  }

  async #converted(
    key: string,
    stored: unknown,
  ): Promise<{ readonly value: unknown; readonly json: string }> {
    const value = await this.#convert!(stored as never);
    const json = await jsonFor(this.#options.schema, value, key);
    if (json === undefined) throw new TypeError(`The function of rewrite has returned no value for ${key}`);
    return { value, json };
  }
}
