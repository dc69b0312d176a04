/**
 * Tables: buckets that can be searched by the fields of their values.
 *
 * @module
 */

import { counted } from "../../runtime/client/detachment.ts";
import { partsOf } from "../../runtime/mesh/own_parts.ts";
import { declareBucket } from "../../runtime/model/schema/declared_buckets.ts";
import { MuonError, valueText } from "../../runtime/model/errors.ts";
import type { AnyResource, BuiltIn, Resource, ResourceFact } from "../../runtime/model/resource.ts";
import type { StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";
import { waitAtMost } from "../../runtime/system/clock.ts";
import { isPromise } from "../../runtime/util/async.ts";
import { utf8 } from "../../runtime/util/bytes.ts";
import { warnOfNames } from "../../runtime/util/unknown_options.ts";
import {
  type Bucket,
  BucketCore,
  checkSchema,
  type Entry,
  type ScanOptions,
  tryParse,
  type WriteOptions,
} from "../kv/bucket.ts";
import type { Draft } from "../kv/draft.ts";
import type { Recent } from "../recent.ts";
import { isCompound, storedIndexesOf } from "../store/compound_index.ts";
import { LOCKS } from "../store/fence.ts";
import { longTextsField, MAX_INDEXED } from "../store/long_texts.ts";
import { checkName, isField, listOf } from "../store/names.ts";
import { type StoreCall, stores } from "../kv/stores.ts";
import { addIndex, addUnique } from "../store/query_abilities.ts";
import { duplicateError, duplicateField, notUniqueField } from "../store/unique.ts";
import { databases, searchable } from "./databases.ts";
import { dateFieldsOf } from "./date_fields.ts";
import { comparableRow, digestFieldOf, isStoredAsRead } from "./row_values.ts";
import { type SearchedTable, TablePages } from "./table_pages.ts";
import type { StoredValue } from "../kv/stored_value.ts";
import type { Db, DbAbilities, DbQuery } from "../store/db.ts";
import { isUnavailable, type KvOptions } from "../store/kv.ts";
import {
  type AnyQuery,
  compile,
  cursorOf,
  type DateField,
  type Field,
  isSearchable,
  type ListField,
  positionOf,
  type Query,
} from "../store/query.ts";
import { readMissingKey, withWarmUp } from "../warm_ups.ts";

/** How long the first query waits for the indexes, in ms. */
const INDEXING = 2_000;

/** An entry that a query found. */
export interface Row<T> extends Entry<T> {
  /** Pass it as `after` to get the following rows. */
  readonly cursor: string;
}

/** A bucket that can be searched. An invalid query fails with `invalid_argument`. */
export interface Table<T> extends Bucket<T> {
  /** Returns the rows that match. It reads them in pages, so it may see writes that happen meanwhile. */
  find(query?: Query<T>, options?: ScanOptions): AsyncIterable<Row<T>>;
  /** Returns the number of rows that match `where`. */
  count(query?: Pick<Query<T>, "where">): Promise<number>;
}

/** Options of {@link table}. */
export interface TableOptions<T> {
  /**
   * Fields that get an index each. Their texts may have up to 1,024 bytes. `tags[]` is the index of a list, for `has`.
   *
   * @default {none: a query reads all rows}
   */
  readonly index?: readonly (Field<T> | DateField<T> | `${ListField<T>}[]`)[];
  /**
   * Fields in each of which no two rows may have the same value, except `null`. They get an index, too. A write of a
   * duplicate fails with `already_exists`, and `duplicateField` returns the field of that error.
   *
   * @default {none}
   */
  readonly unique?: readonly (Field<T> | DateField<T>)[];
}

/**
 * Declares a table, in the store that `--db` chooses; by default that of `--kv`.
 *
 * @param schema Schema of the rows. They are objects, and are stored as JSON.
 * @param options Besides single fields, `index` takes lists of two or three fields. Such an index serves equal values of its
 * first fields, with an order or a range on the next. The texts of its fields may have any length.
 * @throws {TypeError} If the name, the schema, an index or a unique field is invalid.
 *
 * @example
 * ```ts
 * const orders = table("orders", Order, { index: [["customer", "cents"]] });
 *
 * for await (const { value } of ctx.use(orders).find({ where: { customer: "ann" }, order: "-cents" })) print(value);
 * ```
 */
export function table<T extends object>(
  name: string,
  schema: StandardSchemaV1<unknown, T>,
  options: Omit<TableOptions<NoInfer<T>>, "index"> & {
    readonly index?: readonly (
      | NonNullable<TableOptions<NoInfer<T>>["index"]>[number]
      | readonly [
        Field<NoInfer<T>> | DateField<NoInfer<T>>,
        Field<NoInfer<T>> | DateField<NoInfer<T>>,
        (Field<NoInfer<T>> | DateField<NoInfer<T>>)?,
      ]
    )[];
  } = {},
): Resource<Table<T>> {
  warnOfNames(options, { names: ["index", "unique"], of: "table" });
  const { index = [], unique = [] } = options;
  checkName("table", name);
  checkSchema(name, schema);
  checkFields(
    `index of the table ${name}`,
    index,
    (item) => Array.isArray(item) || isField(listOf(item) ?? item),
  );
  checkFields(`unique of the table ${name}`, unique, isField);
  const indexed = [...new Set([...index.filter((item) => typeof item === "string"), ...unique])];
  const compound = index.filter((item) => Array.isArray(item)).map((fields) => checkedCompound(name, fields));
  const resource: Resource<TableCore> & BuiltIn = {
    name: `table ${name}`,
    isBuiltIn: true,
    open: (context) => {
      const [store, locks] = [context.use(databases).of(name), context.use(stores).of(LOCKS)];
      return new TableCore({ name, schema, index: indexed, compound, unique, context, store, locks });
    },
    ready: (table) => table.ready(),
    bind: (table, call) => counted(table.within(call), call),
    report: (table) => table.report(),
  };
  declareBucket(resource, { kind: "table", name, schema });
  return withWarmUp(readMissingKey, resource) as AnyResource;
}

function checkFields(option: string, fields: unknown, isValid: (field: unknown) => boolean): void {
  if (Array.isArray(fields) && fields.every(isValid)) return;
  throw new TypeError(
    `${option} must list fields of ASCII letters, digits or "_": current value is ${valueText(fields)}`,
  );
}

function checkedCompound(table: string, fields: unknown): readonly string[] {
  if (isCompound(fields)) return [...fields];
  throw new TypeError(
    `An index of several fields of the table ${table} must list two or three different fields, none of them a list: ` +
      `current value is ${
        Array.isArray(fields) ? `[${fields.map(valueText).join(", ")}]` : valueText(fields)
      }`,
  );
}

/** Time between two looks at the indexes of a table, in ms. Readiness is checked far more often. */
const INDEX_CHECK = 60_000;
/** How long a readiness check waits for that look once the table was ready, in ms. */
const REBUILD = 250;

const NOT_COMPARED = "a unique field is compared as it was given, not as it is read";

/** What all handlers of a table share. */
export interface SharedTable extends SearchedTable {
  /** Until when the store is taken to keep these fields unique, in ms on the steady clock. */
  uniqueUntil?: number;
  /** By unique field: until when its digests are taken to be unique, and the wait for that. */
  digestChecks?: Map<string, { readonly until: number; readonly waited: Promise<void> }>;
  /** The last report of existing duplicates that was logged. */
  duplicates?: string;
  /** Whether queries no longer wait for the indexes. */
  indexed?: boolean;
  /** Until when readiness checks take the indexes for complete, in ms on the steady clock. */
  trustedUntil?: number;
  /** Whether a readiness check has passed, so that later checks need not wait for a build. */
  wasReady?: boolean;
  /** The look at the indexes that a readiness check has begun, and that is still running. */
  rebuilding?: Promise<void> | undefined;
  /** The reasons of the warnings that were logged. */
  warned?: Set<string>;
}

/** Implements {@link Table}. */
export class TableCore extends BucketCore {
  /** Reads its stored rows. */
  readonly pages: TablePages;
  readonly #shared: SharedTable;
  readonly #call: StoreCall | undefined;

  constructor(shared: SharedTable, call?: StoreCall, draft?: Draft) {
    super(shared, call, draft);
    this.pages = new TablePages(shared, call);
    this.#shared = shared;
    this.#call = call;
  }

  override within(call: StoreCall | undefined, draft?: Draft): TableCore {
    return new TableCore(this.#shared, call, draft);
  }

  /**
   * Creates the indexes, also if the store has lost them. Once the table was ready, a build goes on in the background: all nodes
   * would wait for the same build, and so none would take calls.
   */
  override async ready(): Promise<void> {
    const shared = this.#shared;
    const { store } = shared;
    if (store.defersChecks) return await store.ready().then(() => this.#checkUnique());
    const can = await this.#probe();
    if (!shared.wasReady) {
      await this.#createIndexes();
      await this.#checkUnique();
      shared.wasReady = can.unindexed !== false;
      return;
    }
    store.throwIfEmptied();
    if (shared.rebuilding !== undefined) return;
    shared.rebuilding = this.#rebuild().finally(() => shared.rebuilding = undefined);
    await waitAtMost(store.system.clock, REBUILD, shared.rebuilding);
  }

  /** Checks that the table can be read, and returns what its store can do. */
  #probe(): Promise<DbAbilities> {
    return this.pages.use("index", async (db, options) => {
      await db.find({ table: this.#shared.name, where: [], limit: 1 }, options);
      return db.can;
    });
  }

  /** Runs a build in a store that has just responded. A timeout then says nothing about the store's health. */
  #build(work: (db: Db) => Promise<void>): Promise<void> {
    let running: KvOptions | undefined;
    return this.pages.use("index", (db, options) => (running = options, work(db))).catch((error) => {
      if (!running?.aborted) throw error;
      const message =
        `An index of the table ${this.#shared.name} is not complete yet. The store is building it, ` +
        "or the build waits for the end of an open transaction in the database";
      throw new MuonError("unavailable", message, { id: "muon.db" });
    });
  }

  /** Builds what is missing. It fails only if the table takes no writes until an operator has acted. */
  async #rebuild(): Promise<void> {
    await this.#createIndexes().catch((error) => {
      if (!isUnavailable(error)) this.#warnOfMissingIndex(MuonError.from(error));
    });
    await this.#checkUnique().catch((error) => {
      if (isUnavailable(error)) return;
      this.#shared.wasReady = false;
      throw error;
    });
  }

  async #checkUnique(): Promise<void> {
    const { context } = this.#shared;
    if (this.#isUnique) return;
    await this.#build((db) => this.#makeUnique(db)).catch((error) => {
      // On the edge, the start is a part of a request.
      const isForOperator = context!.isolate === undefined && partsOf(context!).isStarting?.();
      throw isForOperator ? error : this.#withoutKeys(error);
    });
  }

  override set(key: string, value: unknown, options?: WriteOptions): Promise<Entry<unknown>> {
    return this.explained(super.set(key, value, options));
  }

  override update(
    key: string,
    change: (value: never) => unknown,
    options?: Omit<WriteOptions, "revision">,
  ): Promise<unknown> {
    return this.explained(super.update(key, change, options));
  }

  /** Writes only once the store refuses duplicates. */
  override prepareWrite(): Promise<void> | undefined {
    return this.#isUnique ? undefined : this.pages.use("index", (db) => this.#makeUnique(db));
  }

  /** Gives the errors about unique fields the form that callers may see. */
  override explained<T>(write: Promise<T>): Promise<T> {
    if (!this.#shared.unique?.length) return write;
    return write.catch((error) => {
      const field = this.#shared.unique!.find((field) => digestFieldOf(field) === duplicateField(error));
      // In a transaction, the error may be about another table.
      if (field !== undefined) throw duplicateError({ table: error.details[0].value.table, field });
      throw this.#call === undefined ? error : this.#withoutKeys(error);
    });
  }

  override async storedInput(key: string, input: StoredValue): Promise<StoredValue> {
    const { name, unique = [] } = this.#shared;
    const row = await comparableRow(input, this.#shared);
    for (const field of unique) {
      const given = Object(input.stored)[field];
      const { [field]: stored, [digestFieldOf(field)]: digest } = Object(row.stored);
      if (stored !== given && (stored ?? null) !== null) await this.#refuseIfTaken(key, { field, given });
      if (isStoredAsRead(row, field)) continue;
      const reason = `The schema of ${name} transforms ${field}, and keeps or refuses unknown fields`;
      if (digest === undefined) this.#warnOnce(NOT_COMPARED, reason);
      else await this.#makeDigestsUnique(field);
    }
    return row;
  }

  /** Earlier releases have stored such a field as it was given, and the index does not relate that to its parsed form. */
  async #refuseIfTaken(
    key: string,
    { field, given }: { readonly field: string; readonly given: unknown },
  ): Promise<void> {
    if (typeof given !== "number" && !(typeof given === "string" && isSearchable(given))) return;
    const { name: table } = this.#shared;
    const where = [{ field, in: [given] }];
    const [row] = await this.pages.use("find", (db, options) => db.find({ table, where, limit: 1 }, options));
    if (row !== undefined && row.key !== `${table}/${key}`) throw duplicateError({ table, field });
  }

  /** The field itself is unique already, so writes go on if this fails or is slow. */
  async #makeDigestsUnique(field: string): Promise<void> {
    const { name: table, store, context } = this.#shared;
    const { clock } = context!.system;
    const checks = this.#shared.digestChecks ??= new Map();
    if (clock.now() >= (checks.get(field)?.until ?? -Infinity)) {
      // Without the call, whose end must not end it for other writes.
      const adding = store.use((kv) => addUnique(searchable(kv), { table, field: digestFieldOf(field) }))
        .catch((error) => this.#warnOnce(NOT_COMPARED, MuonError.from(error).detail));
      const waited = Promise.withResolvers<void>();
      const timer = clock.after(INDEXING, waited.resolve);
      void adding.finally(() => (timer.cancel(), waited.resolve()));
      checks.set(field, { until: clock.now() + INDEX_CHECK, waited: waited.promise });
    }
    await checks.get(field)!.waited;
  }

  /** Moves the keys of rows that prevent a unique field from an error to the log. Callers of a handler or of `/readyz` must not learn them. */
  #withoutKeys(error: MuonError): MuonError {
    const { name, context } = this.#shared;
    const field = notUniqueField(error) ?? longTextsField(error);
    if (field === undefined) return error;
    if (this.#shared.duplicates !== error.detail) {
      context?.log.error("a table takes no writes", { table: name, reason: error.detail });
    }
    this.#shared.duplicates = error.detail;
    const problem = notUniqueField(error) === undefined ? "texts that are too long" : "duplicates";
    const message =
      `The table ${name} has ${problem} in its unique field ${field}. The service's log has their keys`;
    return new MuonError("failed_precondition", message, { id: "muon.db" });
  }

  /** Whether the store has lately confirmed all unique fields. */
  get #isUnique(): boolean {
    const { unique, uniqueUntil = -Infinity, context } = this.#shared;
    return !unique?.length || context!.system.clock.now() < uniqueUntil ||
      this.#uniqueInIsolate?.get() !== undefined;
  }

  async #makeUnique(db: Db): Promise<void> {
    const { name: table, unique = [], context } = this.#shared;
    for (const field of unique) await addUnique(db, { table, field });
    this.#shared.uniqueUntil = context!.system.clock.now() + INDEX_CHECK;
    this.#uniqueInIsolate?.set(true);
  }

  /** On the edge, tells later requests that the fields are unique. */
  get #uniqueInIsolate(): Recent<true> | undefined {
    const { name, unique, store } = this.#shared;
    return store.recent(`unique ${name} ${unique?.join()}`, INDEX_CHECK);
  }

  async #createIndexes(): Promise<void> {
    const { name, context, trustedUntil = 0 } = this.#shared;
    const clock = context?.system.clock;
    await this.#build(async (db) => {
      if (clock !== undefined && clock.now() < trustedUntil) return;
      for (const field of this.#storedIndexes) {
        await addIndex(db, { table: name, field }).catch((error) => this.#refused(db, error));
      }
      if (clock !== undefined) this.#shared.trustedUntil = clock.now() + INDEX_CHECK;
    });
    this.#shared.indexed = true;
    this.#indexedInIsolate?.set(true);
    this.#shared.store.throwIfEmptied();
  }

  /** The indexes that the store needs, as it takes them. */
  get #storedIndexes(): string[] {
    const { index, compound = [] } = this.#shared;
    return [...new Set([...index, ...compound.flatMap(storedIndexesOf).map((fields) => fields.join())])];
  }

  /** On the edge, tells later requests that the indexes exist. */
  get #indexedInIsolate(): Recent<true> | undefined {
    const { name, store } = this.#shared;
    return store.recent(`indexes ${name} ${this.#storedIndexes.join(" ")}`, Infinity);
  }

  /** A table works without an index that this account may not create, or that its rows do not fit. The error says what to do. */
  #refused({ can }: Db, error: unknown): void {
    if (can.unindexed === false) throw error;
    if (!(error instanceof MuonError && error.status === "failed_precondition")) throw error;
    this.#warnOfMissingIndex(error);
  }

  #warnOfMissingIndex({ detail }: MuonError): void {
    if (!this.#shared.store.closed) this.#warnOnce("an index is missing, so queries read more rows", detail);
  }

  #warnOnce(message: string, reason: string): void {
    const { name, context } = this.#shared;
    if ((this.#shared.warned ??= new Set()).has(reason)) return;
    this.#shared.warned.add(reason);
    context?.log.warn(message, { table: name, reason });
  }

  override report(): ResourceFact[] {
    const { index, compound = [], unique = [] } = this.#shared;
    const indexes = [...index, ...compound.map((fields) => `(${fields.join(", ")})`)];
    return [
      ...super.report(),
      { name: "indexes", value: indexes.join(", ") || "none" },
      ...unique.length === 0 ? [] : [{ name: "unique", value: unique.join(", ") }],
    ];
  }

  /** Applies the limits of PostgreSQL in all stores, so that a program does not fail after it has moved there. */
  override checkValue(key: string, value: unknown): void {
    const { name, index } = this.#shared;
    const refuse = (field: string, problem: string) =>
      new MuonError("invalid_argument", `The field ${field} of ${name}/${key} ${problem}`, { id: "muon.db" });
    JSON.stringify(value, (field, part) => {
      if (isSearchable(field) && (typeof part !== "string" || isSearchable(part))) return part;
      throw refuse(field, "has U+0000 or half a surrogate pair, which a table cannot store");
    });
    for (const field of index) {
      const part: unknown = Object(value)[field];
      if (typeof part === "string" && utf8(part).length > MAX_INDEXED) {
        throw refuse(field, `has an index, so it may have at most ${MAX_INDEXED} bytes`);
      }
    }
  }

  async *find(
    query: AnyQuery = {},
    { onInvalid, ...others }: ScanOptions = {},
  ): AsyncGenerator<Row<unknown>, void> {
    warnOfNames(others, { names: ["onInvalid"], of: "table.find" });
    const compiled = await this.compile(query);
    let { limit } = compiled;
    for await (const entries of this.pages.find(compiled, { wanted: () => limit, warns: true })) {
      for (const entry of entries) {
        const stored = tryParse(entry);
        const position = positionOf(entry, compiled, stored);
        // Most schemas are synchronous, and each `await` costs as much as a small schema.
        const decoding = onInvalid === undefined
          ? this.decode(entry, stored)
          : this.decodeOrSkip(entry, onInvalid, stored);
        const row = isPromise(decoding) ? await decoding : decoding;
        if (row === undefined) continue;
        limit--;
        yield {
          key: row.key,
          value: row.value,
          revision: row.revision,
          cursor: cursorOf(position, compiled),
        };
        const pause = this.#shared.store.loop.next();
        if (pause !== undefined) await pause;
      }
    }
  }

  async count(query: Pick<AnyQuery, "where"> = {}): Promise<number> {
    const { table, where, has } = await this.compile(query);
    return await this.pages.count({ table, where, ...has && { has } });
  }

  /**
   * Checks a query, and translates it for the store.
   *
   * @param options `deletes`: whether a bound of a date field that is no date is an error, and not just a warning.
   */
  async compile(query: AnyQuery, { deletes = false }: { readonly deletes?: boolean } = {}): Promise<DbQuery> {
    const { name, schema, indexed } = this.#shared;
    const dates = dateFieldsOf(schema, (error, field) => {
      if (deletes) throw error;
      const reason = `Give from and to of ${field} a Date, or an ISO text such as 2030-02-01`;
      this.#warnOnce(
        "a query compares a date field with a value that is no date, and may find wrong rows",
        reason,
      );
    });
    const compiled = compile(name, query, dates);
    if (!indexed) await this.#indexSoon();
    return { ...compiled, where: await this.pages.withParsedValues(compiled.where) };
  }

  /** Creates the indexes for the first query. If it needs none, it waits only for those that are built quickly. */
  async #indexSoon(): Promise<void> {
    const shared = this.#shared;
    if (shared.context === undefined || this.#indexedInIsolate?.get()) return;
    const can = await shared.store.use((kv) => Promise.resolve(searchable(kv).can), this.#call);
    if (can.unindexed === false) return await this.ready();
    const { log, system: { clock } } = shared.context;
    const waited = Promise.withResolvers<void>();
    const timer = clock.after(INDEXING, () => {
      shared.indexed = true;
      waited.resolve();
    });
    const creating = shared.store.isBilled
      ? this.#createIndexes()
      : this.#probe().then(() => this.#createIndexes());
    void creating.catch((error) => {
      log.debug("the indexes of a table are not ready", { table: shared.name, error });
    }).finally(waited.resolve);
    await waited.promise;
    timer.cancel();
  }
}
