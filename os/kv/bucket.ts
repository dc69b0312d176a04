/**
 * Buckets: typed values under keys, in the store that `--kv` chooses.
 *
 * @module
 */

import { withTrackedCalls } from "../../runtime/client/detachment.ts";
import { typeOf } from "../../runtime/codec/codec.ts";
import type { Topic } from "../../runtime/base/model/context.ts";
import { declareBucket } from "../../runtime/base/schema/declared_buckets.ts";
import { asProgramsFault, MuonError, textOf } from "../../runtime/base/model/errors.ts";
import {
  callRepeatedFunction,
  refuseRepeatedEffect,
  refuseUnprotectedRead,
} from "../../runtime/base/model/repeated_function.ts";
import { takeOptions } from "../../runtime/base/model/passed_value.ts";
import type {
  AnyResource,
  BuiltInResource,
  Resource,
  ResourceFact,
} from "../../runtime/base/model/resource.ts";
import { parseStored } from "../../runtime/base/schema/converted_json.ts";
import {
  isSchema,
  schemaProblem,
  type StandardSchemaV1,
  valueOfResult,
} from "../../runtime/base/schema/schema.ts";
import { isPromise } from "../../runtime/base/util/async.ts";
import { text, utf8 } from "../../runtime/base/util/bytes.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import type { Parent } from "../../runtime/server/server_call.ts";
import type { CheckedEvent } from "../outbox/check_event.ts";
import { type CapturedEvent, topicOf } from "../outbox/waiting_event.ts";
import {
  type Bucket,
  type Change,
  DELETE_ENTRY,
  type Entry,
  type InvalidEntry,
  type ScanOptions,
  type WriteOptions,
} from "./bucket_types.ts";
import {
  type BucketOptions,
  checkExpiryIsMeant,
  checkUpdateIsMeant,
  commitWrite,
  fencesFor,
  isRevisionConflict,
} from "./bucket_writes.ts";
import { watchBucket } from "./internal/bucket_watch.ts";
import type { Draft } from "./draft.ts";
import { LOCKS_BUCKET } from "../store/fence.ts";
import { type KvEntry, type KvStep, MAX_TTL } from "../store/kv.ts";
import { checkName, fullKeyOf } from "../store/names.ts";
import { bytesErrorHintOf, checkInvalidDates, invalidDatePathsOf, toStoredJson } from "./message_values.ts";
import { checkReadsBack, type StoredValue, toStoredValue } from "./stored_value.ts";
import { type StoreCall, stores } from "./stores.ts";
import { UnchangedParts } from "./internal/unchanged_parts.ts";
import { CONFLICT } from "./key_mutexes.ts";
import { readMissingKey, withWarmUp } from "../shared/warm_ups.ts";

export type { Bucket, Change, Entry, InvalidEntry, ScanOptions, WriteOptions } from "./bucket_types.ts";

/**
 * Declares a bucket. All processes that use the same store share the bucket's entries.
 *
 * @param name Name of the bucket, such as `acme.orders`. It is as public as the name of a service.
 * @param schema Schema of the values. They are stored as JSON.
 * @throws {TypeError} If the name is invalid.
 *
 * @example
 * ```ts
 * const orders = kv("orders", z.object({ cents: z.number() }));
 *
 * await ctx.use(orders).set("42", { cents: 250 });
 * ```
 */
export function kv<S extends StandardSchemaV1>(
  name: string,
  schema: S,
): Resource<Bucket<S extends StandardSchemaV1<unknown, infer O> ? O : never>> {
  checkName("bucket", name);
  checkBucketSchema(name, schema);
  const resource: Resource<BucketCore> & BuiltInResource = {
    name: `kv ${name}`,
    isBuiltIn: true,
    holdsTimers: true,
    open({ use }) {
      const store = use(stores).of(name);
      store.offerTimers();
      return new BucketCore({ name, schema, store, locks: use(stores).of(LOCKS_BUCKET) });
    },
    ready: (bucket) => bucket.ready(),
    bind: (bucket, context) => withTrackedCalls(bucket.within(context), context),
    report: (bucket) => bucket.report(),
  };
  declareBucket(resource, { kind: "bucket", name, schema });
  return withWarmUp(readMissingKey, resource) as AnyResource;
}

/** @throws {TypeError} If the schema of a bucket or table is invalid. */
export function checkBucketSchema(name: string, schema: unknown): void {
  if (!isSchema(schema)) {
    throw new TypeError(
      `${name} needs a Standard Schema (zod 4.2 or later, valibot, arktype): current value is ${
        textOf(schema)
      }`,
    );
  }
  const problem = schemaProblem({ schema }, "schema");
  if (problem !== undefined) throw new TypeError(`${name}: ${problem}`);
}

/**
 * @throws {TypeError} If `bucket` is not a real bucket or table that muon has opened. The message shows `usage` as the
 *   correct call.
 */
export function bucketCoreOf(bucket: unknown, usage: string): BucketCore {
  if (bucket instanceof BucketCore) return bucket;
  throw new TypeError(
    `Write ${usage}, with a bucket of kv or table. A fake does not work: in a test, use inMemory()`,
  );
}

/** A snapshot of a write's options, taken when the write began. */
interface CapturedWriteOptions extends Omit<WriteOptions, "publish"> {
  readonly publish?: CapturedEvent | undefined;
}

/** The value of a `set`, or the result of the function of an `update`. */
interface NewValue {
  readonly key: string;
  readonly value: unknown;
  readonly isUpdate: boolean;
  /** The entry that the write changes. @default {none} */
  readonly before?: KvEntry | undefined;
  /** What the write must keep of the stored value. @default {nothing} */
  readonly unchangedParts?: UnchangedParts | undefined;
}

/** Implements {@link Bucket}. */
export class BucketCore implements Bucket<unknown> {
  readonly #options: BucketOptions;
  readonly #call: StoreCall | undefined;
  readonly #draft: Draft | undefined;

  constructor(options: BucketOptions, call?: StoreCall, draft?: Draft) {
    this.#options = options;
    this.#call = call;
    this.#draft = draft;
  }

  /**
   * Returns a view of the bucket for one handler, whose operations end with the call. If a draft is given, the
   * operations belong to its transaction.
   */
  within(call: StoreCall | undefined, draft?: Draft): BucketCore {
    return new BucketCore(this.#options, call, draft);
  }

  /** Returns the options and the call that this bucket was created with. */
  binding(): { readonly options: BucketOptions; readonly call: StoreCall | undefined } {
    return { options: this.#options, call: this.#call };
  }

  report(): ResourceFact[] {
    return [{ name: "store", value: this.#options.store.url }];
  }

  async ready(): Promise<void> {
    await this.#options.store.ready();
  }

  async get(key: string): Promise<unknown> {
    const storedEntry = await this.#readEntry(key);
    const entry = storedEntry && this.decode(storedEntry);
    return (isPromise(entry) ? await entry : entry)?.value;
  }

  async entry(key: string): Promise<Entry<unknown> | undefined> {
    const storedEntry = await this.#readEntry(key);
    return storedEntry && this.decode(storedEntry);
  }

  /** @throws {TypeError} If a read would bypass the transaction whose function is running. */
  checkMayRead(): void {
    refuseUnprotectedRead(this.#options.name, this.#draft?.transaction);
  }

  #readEntry(key: string, withExpiry = false): Promise<KvEntry | undefined> {
    this.checkMayRead();
    const storeKey = this.#storeKeyOf(key);
    if (this.#draft !== undefined) {
      return withExpiry ? this.#draft.readWithExpiry(storeKey) : this.#draft.read(storeKey);
    }
    // Pass no signal, because creating one is expensive, and a read that continues after the timeout does no harm.
    return this.#options.store.use(
      (kv, { progressed }) => kv.get(storeKey, { progressed, withExpiry }),
      this.#call,
      `get ${this.#options.name}`,
    );
  }

  set(key: string, value: unknown, options: WriteOptions = {}): Promise<Entry<unknown>> {
    checkOptionNames(options, {
      names: ["ttl", "keepTtl", "revision", "lease", "publish"],
      of: "bucket.set",
    });
    return this.#startWrite(options, (write) => this.#set({ key, value, isUpdate: false }, write));
  }

  async update(
    key: string,
    change: (value: never) => unknown,
    options: Omit<WriteOptions, "revision"> = {},
  ): Promise<unknown> {
    checkOptionNames(options, { names: ["ttl", "keepTtl", "lease", "publish"], of: "bucket.update" });
    return await this.#startWrite(
      options,
      (write) => this.#updateValue(key, change, { taken: write, given: options }),
    );
  }

  /**
   * Starts a write. Its options and its event are captured before the first `await`, because the caller may change them
   * afterwards.
   */
  #startWrite<T>(options: WriteOptions, start: (write: CapturedWriteOptions) => Promise<T>): Promise<T> {
    try {
      refuseRepeatedEffect(
        `write to ${this.#options.name}`,
        "Write afterwards, or make all writes with tx.use(bucket) in one transaction, which transaction(tx, …) joins",
        this.#draft?.transaction,
      );
      if (options.publish === undefined) return start(takeOptions(options) as Omit<WriteOptions, "publish">);
      const { ttl, keepTtl, revision, lease } = options;
      const capturedEvent = this.#options.store.take(options.publish);
      const pendingWrite = start(
        { ttl, keepTtl, revision, lease, publish: capturedEvent } as CapturedWriteOptions,
      );
      capturedEvent.prepared.keep();
      return pendingWrite;
    } catch (error) {
      return Promise.reject(error);
    }
  }

  async #updateValue(
    key: string,
    change: (value: never) => unknown,
    { taken, given }: { readonly taken: CapturedWriteOptions; readonly given: WriteOptions },
  ): Promise<unknown> {
    const pendingPreparation = this.prepareWrite();
    if (pendingPreparation !== undefined) await pendingPreparation;
    const event = taken.publish?.prepared;
    const storeKey = this.#storeKeyOf(key);
    return await (this.#draft ?? this.#options.store.keyMutexes).run(
      storeKey,
      async (onWaiting) => {
        const storedEntry = await this.#readEntry(key, true);
        const decodeResult = storedEntry && this.decode(storedEntry);
        const oldEntry = isPromise(decodeResult) ? await decodeResult : decodeResult;
        const unchangedParts = storedEntry &&
          UnchangedParts.of(storeKey, { json: text(storedEntry.value), read: oldEntry!.value });
        // Let `change` modify the event and the ttl options, because it may want to set them from the value that it has
        // read.
        event?.lend();
        const { ttl, keepTtl } = given;
        const changeResult = callRepeatedFunction("update", () => change(oldEntry?.value as never));
        if (isPromise(changeResult)) onWaiting();
        const value = isPromise(changeResult) ? await changeResult : changeResult;
        event?.takeBack();
        if (given.ttl !== ttl || given.keepTtl !== keepTtl) {
          taken = { ...taken, ttl: given.ttl, keepTtl: given.keepTtl } as CapturedWriteOptions;
        }
        const revision = oldEntry?.revision ?? 0;
        if (storedEntry !== undefined) checkUpdateIsMeant(storedEntry, value, taken);
        try {
          if (value !== undefined && value !== DELETE_ENTRY) {
            const pendingWrite = this.#set({
              key,
              value,
              isUpdate: true,
              before: storedEntry,
              unchangedParts,
            }, {
              ...taken,
              revision,
            });
            event?.keep();
            return (await pendingWrite).value;
          }
          if (oldEntry !== undefined) await this.#delete(key, { ...taken, revision });
          return undefined;
        } catch (error) {
          if (isRevisionConflict(error)) return CONFLICT;
          throw error;
        }
      },
      this.#call,
    );
  }

  /**
   * Returns a promise if `set` and `update` must wait before they write. A table overrides this to wait for its unique
   * indexes.
   */
  prepareWrite(): Promise<void> | undefined {
    return undefined;
  }

  /** Converts the error of a write into an error that callers may see. A table overrides this. */
  withPublicErrors<T>(write: Promise<T>): Promise<T> {
    return write;
  }

  /**
   * Throws if a value may not be stored, although it fits the schema. A table overrides this.
   *
   * @param _before The entry that an `update`, or a `set` with a revision, changes.
   */
  checkValue(_key: string, _value: StoredValue, _before?: KvEntry): void {}

  /** Checks a value that the schema has changed. A table overrides this for its unique fields. */
  checkConversion(_givenJson: string, _value: StoredValue): Promise<void> | undefined {
    return undefined;
  }

  /**
   * Returns what to store for a value if the schema's output cannot be stored, so that its input is stored instead. A
   * table overrides this.
   */
  storedInput(_key: string, value: StoredValue): StoredValue | Promise<StoredValue> {
    return value;
  }

  async #set(
    { key, value, isUpdate, before, unchangedParts }: NewValue,
    options: CapturedWriteOptions,
  ): Promise<Entry<unknown>> {
    const storeKey = this.#storeKeyOf(key);
    let json: string, checkedValue: StoredValue, row: StoredValue;
    try {
      const serializationResult = toStoredJson(this.#options.schema, value, storeKey);
      const invalidDatePaths = isPromise(serializationResult) || serializationResult?.includes("null")
        ? invalidDatePathsOf(value)
        : [];
      json = isPromise(serializationResult) ? await serializationResult : serializationResult;
      if (json === undefined) {
        throw new TypeError(`Cannot store ${String(value)} under "${key}": use delete to remove an entry`);
      }
      const pendingPreparation = isUpdate ? undefined : this.prepareWrite();
      if (pendingPreparation !== undefined) await pendingPreparation;
      const checkResult = toStoredValue(
        this.#options.schema,
        json,
        isUpdate
          ? `result of the update of ${storeKey}, as an input,`
          : `value of ${storeKey}, as it is stored,${
            isPromise(serializationResult) ? bytesErrorHintOf(value) : ""
          }`,
      );
      checkedValue = isPromise(checkResult) ? await checkResult : checkResult;
      checkInvalidDates(invalidDatePaths, checkedValue.read, storeKey);
      if (isUpdate) checkReadsBack(json, checkedValue, storeKey);
      row = checkedValue.isInput ? await this.storedInput(key, checkedValue) : checkedValue;
      const pendingCheck = row.json === json ? undefined : this.checkConversion(json, row);
      if (pendingCheck !== undefined) await pendingCheck;
      if (!isUpdate && Number.isSafeInteger(options.revision) && options.revision! > 0) {
        ({ before, unchangedParts } = await this.#readChangedEntry(key, options));
      }
      if (unchangedParts !== undefined) {
        const { schema } = this.#options;
        row = await unchangedParts.restoreIn(row, { returned: value, schema, takesRebuiltItems: !isUpdate });
      }
      this.checkValue(key, row, before);
    } catch (error) {
      throw this.#options.hasCallersValues ? error : asProgramsFault(error);
    }
    const { ttl, revision, keepTtl = false } = options;
    if (ttl !== undefined && !(typeof ttl === "number" && ttl > 0 && ttl <= MAX_TTL)) {
      throw new RangeError(
        `ttl must be above 0 ms and at most 100 years: current value is ${ttl}; leave it out for none`,
      );
    }
    if (typeof keepTtl !== "boolean") {
      throw new TypeError(`keepTtl must be true or false: current value is ${textOf(keepTtl)}`);
    }
    const step = {
      key: storeKey,
      value: utf8(row.json),
      ...(ttl === undefined ? {} : { ttl }),
      ...(keepTtl ? { keepTtl } : {}),
      ...(revision === undefined ? {} : { revision }),
    };
    const writtenValue = checkedValue.json === json ? value : checkedValue.read;
    return { key, value: writtenValue, revision: await this.#commitStep(step, options) };
  }

  /**
   * Returns what a `set` with a revision must keep of its entry. If the entry has another revision, the commit reports
   * the conflict.
   */
  async #readChangedEntry(
    key: string,
    options: CapturedWriteOptions,
  ): Promise<Pick<NewValue, "before" | "unchangedParts">> {
    const before = await this.#readEntry(key, true);
    if (before === undefined || before.revision !== options.revision) return {};
    checkExpiryIsMeant(before, options, "set with a revision");
    // Keep nothing of a value that does not fit the schema, because this write is its repair.
    const entry = await this.decodeOrSkip(before, () => {});
    const unchangedParts = entry &&
      UnchangedParts.of(before.key, { json: text(before.value), read: entry.value });
    return { before, unchangedParts };
  }

  async delete(key: string, options: Omit<WriteOptions, "ttl"> = {}): Promise<void> {
    checkOptionNames(options, { names: ["revision", "keepTtl", "lease", "publish"], of: "bucket.delete" });
    await this.#startWrite(options, (write) => this.#delete(key, write));
  }

  #delete(key: string, options: CapturedWriteOptions): Promise<number> {
    const { revision } = options;
    return this.#commitStep(
      { key: this.#storeKeyOf(key), value: null, ...(revision === undefined ? {} : { revision }) },
      options,
    );
  }

  async cancelEvent(given: Pick<Topic, "name"> | string, id: string): Promise<boolean> {
    return await this.#options.store.cancelEvent({ topic: topicOf(given)?.name, id });
  }

  async *list(
    options: ScanOptions & {
      readonly prefix?: string;
      readonly after?: string;
    } = {},
  ): AsyncGenerator<Entry<unknown>, void> {
    checkOptionNames(options, { names: ["prefix", "after", "onInvalid"], of: "bucket.list" });
    this.checkMayRead();
    const { prefix = "", after, onInvalid } = options;
    const { name, store } = this.#options;
    const listOptions = { call: this.#call, after: after === undefined ? undefined : `${name}/${after}` };
    const storePrefix = this.#storePrefixOf(prefix);
    using loop = store.openLoops.open(storePrefix);
    for await (const entry of store.list(storePrefix, listOptions)) {
      if (!loop.advanceTo(entry.key)) continue;
      const decodedEntry = await this.decodeOrSkip(entry, onInvalid);
      if (decodedEntry !== undefined) yield decodedEntry;
    }
  }

  async *watch(
    which: string | { readonly prefix: string },
    options: ScanOptions & { readonly signal?: AbortSignal } = {},
  ): AsyncGenerator<Change<unknown>, void> {
    checkOptionNames(options, { names: ["signal", "onInvalid"], of: "bucket.watch" });
    this.checkMayRead();
    const isExact = typeof which === "string";
    if (!isExact) checkOptionNames(which, { names: ["prefix"], of: "the first argument of bucket.watch" });
    const prefix = isExact ? this.#storeKeyOf(which) : this.#storePrefixOf(which?.prefix);
    yield* watchBucket(this, { ...options, prefix, isExact });
  }

  /**
   * Decodes an entry as {@link BucketCore.decode} does. If the entry does not fit the schema and `onInvalid` is given,
   * calls that function and returns `undefined`.
   */
  async decodeOrSkip(
    entry: KvEntry,
    onInvalid: ScanOptions["onInvalid"],
    stored?: unknown,
  ): Promise<Entry<unknown> | undefined> {
    try {
      return await this.decode(entry, stored);
    } catch (cause) {
      if (onInvalid === undefined) throw cause;
      await onInvalid(this.invalidEntry(entry, cause));
      return undefined;
    }
  }

  /** Converts an entry that does not fit the schema into the argument of `onInvalid`. */
  invalidEntry(entry: KvEntry, cause: unknown): InvalidEntry {
    const key = entry.key.slice(this.#options.name.length + 1);
    return { key, value: tryParseEntryValue(entry), revision: entry.revision, error: MuonError.from(cause) };
  }

  /**
   * Parses an entry of the store, and validates it with the schema.
   *
   * @param stored The entry's value, if the caller has already parsed the JSON. The schema may modify it.
   */
  decode(
    { key, value, revision }: KvEntry,
    stored: unknown = parseEntryValue(key, value),
  ): Entry<unknown> | Promise<Entry<unknown>> {
    const { name, schema } = this.#options;
    // Restore a protobuf message without validating it, because the fields of the messages that 793fbd99 and before
    // have stored were not checked.
    const parsedValue = typeOf(schema)?.restore?.(stored) ??
      valueOfResult(
        parseStored(schema, { value: stored, again: () => parseEntryValue(key, value) }),
        { what: `value of ${key}`, status: "internal", value: stored },
      );
    const entry = (value: unknown) => ({ key: key.slice(name.length + 1), value, revision });
    return isPromise(parsedValue) ? parsedValue.then(entry) : entry(parsedValue);
  }

  #commitStep(step: KvStep, options: CapturedWriteOptions): Promise<number> {
    const { publish } = options;
    if (publish === undefined) return this.#sendStep(step, options);
    const checked = this.#options.store.checkEvent(publish, this.#call as Parent | undefined);
    const send = (event: CheckedEvent): Promise<number> =>
      this.#sendStep(step, { ...options, publish: event });
    return isPromise(checked) ? checked.then(send) : send(checked);
  }

  #sendStep(step: KvStep, { lease, publish }: CapturedWriteOptions): Promise<number> {
    if (step.revision !== undefined && !(Number.isSafeInteger(step.revision) && step.revision >= 0)) {
      throw new TypeError(
        `revision must be that of an entry, or 0: current value is ${textOf(step.revision)}`,
      );
    }
    const bucket = this.#options;
    const write = { bucket, step, fences: fencesFor(bucket, this.#call, lease), lease, publish };
    return this.#draft?.write(write) ?? commitWrite(write, this.#call);
  }

  #storePrefixOf(prefix: string): string {
    return prefix === "" ? `${this.#options.name}/` : this.#storeKeyOf(prefix);
  }

  /** Returns the full key in the store, which begins with the bucket's name. */
  #storeKeyOf(key: string): string {
    return fullKeyOf(this.#options.name, key);
  }
}

/** Returns the parsed value of an entry, or `undefined` if it is not JSON. */
export function tryParseEntryValue({ key, value }: KvEntry): unknown {
  try {
    return parseEntryValue(key, value);
  } catch {
    return undefined;
  }
}

/** Parses the JSON of a stored value. */
export function parseEntryValue(key: string, value: Uint8Array): unknown {
  try {
    return JSON.parse(text(value));
  } catch {
    // Do not pass on the SyntaxError: its message quotes the value, which may be a secret.
    throw new MuonError("internal", `The value of ${key} is not JSON: set or delete it`, { id: "muon.kv" });
  }
}
