/**
 * Tables: buckets that can be searched by the fields of their values.
 *
 * @module
 */

import { counted } from "../../runtime/client/detachment.ts";
import { partsOf } from "../../runtime/mesh/own_parts.ts";
import { declareBucket } from "../../runtime/model/schema/declared_buckets.ts";
import { MuonError, valueText } from "../../runtime/model/errors.ts";
import type { AnyResource, Resource, ResourceContext, ResourceFact } from "../../runtime/model/resource.ts";
import type { StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";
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
import type { BucketOptions } from "../kv/bucket_writes.ts";
import type { Draft } from "../kv/draft.ts";
import type { Recent } from "../recent.ts";
import { LOCKS } from "../store/fence.ts";
import type { KvEntry, KvOptions } from "../store/kv.ts";
import { longTextsField, MAX_INDEXED } from "../store/long_texts.ts";
import { checkName, isField, listOf } from "../store/names.ts";
import { bytesIn, PAGE_BYTES } from "../store/ranges.ts";
import { isList } from "../store/sql_search.ts";
import { type StoreCall, stores } from "../kv/stores.ts";
import { addIndex, addUnique, checkQuery } from "../store/query_abilities.ts";
import { duplicateError, duplicateField, notUniqueField } from "../store/unique.ts";
import { databases, searchable } from "./databases.ts";
import { dateFieldsOf } from "./date_fields.ts";
import { countInParts, findInParts } from "./long_lists.ts";
import { comparableRow, digestFieldOf, isStoredAsRead, withParsedValues } from "./row_values.ts";
import type { StoredValue } from "../kv/stored_value.ts";
import type { Db, DbFilter, DbQuery, DbValue } from "../store/db.ts";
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

/** Number of rows that are read at a time, at first. */
export const PAGE = 256;
/**
 * When the next page is twice as large: if one took from `slow` to `limit` ms, and is below these sizes. For a range in the
 * order of keys, each page reads the whole range of the index.
 */
const GROWTH = { slow: 20, limit: 1_000, rows: 8_192, bytes: 4 * 2 ** 20 } as const;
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
 * @throws {TypeError} If the name, the schema, an index or a unique field is invalid.
 *
 * @example
 * ```ts
 * const orders = table("orders", Order, { index: ["customer"] });
 *
 * for await (const { value } of ctx.use(orders).find({ where: { customer: "ann" }, order: "-cents" })) print(value);
 * ```
 */
export function table<T extends object>(
  name: string,
  schema: StandardSchemaV1<unknown, T>,
  options: TableOptions<NoInfer<T>> = {},
): Resource<Table<T>> {
  warnOfNames(options, { names: ["index", "unique"], of: "table" });
  const { index = [], unique = [] } = options;
  checkName("table", name);
  checkSchema(name, schema);
  checkFields(`index of the table ${name}`, index, (field) => isField(listOf(field) ?? field));
  checkFields(`unique of the table ${name}`, unique, isField);
  const indexed = [...new Set([...index, ...unique])];
  const resource: Resource<TableCore> = {
    name: `table ${name}`,
    open: (context) => {
      const [store, locks] = [context.use(databases).of(name), context.use(stores).of(LOCKS)];
      return new TableCore({ name, schema, index: indexed, unique, context, store, locks });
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

/** Time between two looks at the indexes of a table, in ms. Readiness is checked far more often. */
const INDEX_CHECK = 60_000;

const NOT_COMPARED = "a unique field is compared as it was given, not as it is read";

/** What all handlers of a table share. */
export interface SharedTable extends BucketOptions {
  /** The fields with an index. */
  readonly index: readonly string[];
  /** The unique fields. @default {none} */
  readonly unique?: readonly string[];
  /** Until when the store is taken to keep these fields unique, in ms on the steady clock. */
  uniqueUntil?: number;
  /** By unique field: until when its digests are taken to be unique, and the wait for that. */
  digestChecks?: Map<string, { readonly until: number; readonly waited: Promise<void> }>;
  /** The last report of existing duplicates that was logged. */
  duplicates?: string;
  /** Has the log and the clock. @default {queries do not create the indexes} */
  readonly context?: ResourceContext;
  /** Whether queries no longer wait for the indexes. */
  indexed?: boolean;
  /** Until when readiness checks take the indexes for complete, in ms on the steady clock. */
  trustedUntil?: number;
  /** A row in which queries try what the schema makes of a value. */
  sample?: KvEntry | undefined;
  /** The reasons of the warnings that were logged. */
  warned?: Set<string>;
}

/** Implements {@link Table}. */
export class TableCore extends BucketCore {
  readonly #shared: SharedTable;
  readonly #call: StoreCall | undefined;

  constructor(shared: SharedTable, call?: StoreCall, draft?: Draft) {
    super(shared, call, draft);
    this.#shared = shared;
    this.#call = call;
  }

  override within(call: StoreCall | undefined, draft?: Draft): TableCore {
    return new TableCore(this.#shared, call, draft);
  }

  /** Creates the indexes, also if the store has lost them. */
  override async ready(): Promise<void> {
    const { store, context } = this.#shared;
    await (store.defersChecks ? store.ready() : this.#createIndexes({ probes: true }));
    if (this.#isUnique) return;
    await this.#makeUnique().catch((error) => {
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
    return this.#isUnique ? undefined : this.#makeUnique();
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
    const [row] = await this.#use("find", (db, options) => db.find({ table, where, limit: 1 }, options));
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

  async #makeUnique(): Promise<void> {
    const { name: table, unique = [], context } = this.#shared;
    await this.#use("index", async (db) => {
      for (const field of unique) await addUnique(db, { table, field });
    });
    this.#shared.uniqueUntil = context!.system.clock.now() + INDEX_CHECK;
    this.#uniqueInIsolate?.set(true);
  }

  /** On the edge, tells later requests that the fields are unique. */
  get #uniqueInIsolate(): Recent<true> | undefined {
    const { name, unique, store } = this.#shared;
    return store.recent(`unique ${name} ${unique?.join()}`, INDEX_CHECK);
  }

  /** @param how `probes`: whether to check first that the table can be read. */
  async #createIndexes({ probes }: { readonly probes: boolean }): Promise<void> {
    const { name, index, context, trustedUntil = 0 } = this.#shared;
    const clock = context?.system.clock;
    await this.#use("index", async (db, options) => {
      if (probes) await db.find({ table: name, where: [], limit: 1 }, options);
      if (clock !== undefined && clock.now() < trustedUntil) return;
      for (const field of index) {
        await addIndex(db, { table: name, field }).catch((error) => this.#refused(db, error));
      }
      if (clock !== undefined) this.#shared.trustedUntil = clock.now() + INDEX_CHECK;
    });
    this.#shared.indexed = true;
    this.#indexedInIsolate?.set(true);
    this.#shared.store.throwIfEmptied();
  }

  /** On the edge, tells later requests that the indexes exist. */
  get #indexedInIsolate(): Recent<true> | undefined {
    const { name, index, store } = this.#shared;
    return store.recent(`indexes ${name} ${index.join()}`, Infinity);
  }

  /** A table works without an index that this account may not create, or that its rows do not fit. The error says what to do. */
  #refused({ can }: Db, error: unknown): void {
    if (can.unindexed === false) throw error;
    if (!(error instanceof MuonError && error.status === "failed_precondition")) throw error;
    if (this.#shared.store.closed) return;
    this.#warnOnce("an index is missing, so queries read more rows", error.detail);
  }

  #warnOnce(message: string, reason: string): void {
    const { name, context } = this.#shared;
    if ((this.#shared.warned ??= new Set()).has(reason)) return;
    this.#shared.warned.add(reason);
    context?.log.warn(message, { table: name, reason });
  }

  override report(): ResourceFact[] {
    const { index, unique = [] } = this.#shared;
    return [
      ...super.report(),
      { name: "indexes", value: index.join(", ") || "none" },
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
    const { offset, ...compiled } = this.#compile(query);
    if (!this.#shared.indexed) await this.#indexSoon();
    const where = await this.#withParsedValues(compiled.where);
    const now = () => this.#shared.context?.system.clock.now() ?? 0;
    for (let { after, limit } = compiled, size = PAGE; limit > 0;) {
      const isFirst = after === compiled.after;
      const page = {
        ...compiled,
        where,
        ...(isFirst && offset ? { offset } : {}),
        after,
        limit: Math.min(limit, size),
      };
      const entries = await this.#use("find", async (db, options) => {
        this.#check(db, page);
        const began = now();
        const bounded = db.name === "muon" ? page : { ...page, bytes: PAGE_BYTES };
        const found = await findInParts(db, bounded, options);
        // The service muon.db takes no larger pages.
        if (db.name !== "muon") size = Math.max(size, grownSize(found, { took: now() - began, where }));
        return found;
      });
      for (const entry of entries) {
        const stored = tryParse(entry);
        after = positionOf(entry, compiled, stored);
        const row = await this.decodeOrSkip(entry, onInvalid, stored);
        if (row === undefined) continue;
        limit--;
        yield { key: row.key, value: row.value, revision: row.revision, cursor: cursorOf(after, compiled) };
        await this.#shared.store.loop.next();
      }
      if (entries.length < page.limit && bytesIn(entries) < PAGE_BYTES) return;
      this.#call?.signal.throwIfAborted();
    }
  }

  async count(query: Pick<AnyQuery, "where"> = {}): Promise<number> {
    const { table, where, has } = this.#compile(query);
    if (!this.#shared.indexed) await this.#indexSoon();
    const filter = { table, where: await this.#withParsedValues(where), ...has && { has } };
    return await this.#use("count", (db, options) => {
      this.#check(db, filter);
      return countInParts(db, filter, options);
    });
  }

  #compile(query: AnyQuery): DbQuery {
    const { name, schema } = this.#shared;
    return compile(name, query, dateFieldsOf(schema));
  }

  #withParsedValues(where: DbFilter["where"]): Promise<DbFilter["where"]> {
    const anyRow = { table: this.#shared.name, where: [], limit: 1 };
    return withParsedValues(this.#shared, where, {
      having: (field, values) => this.#rowsWith(field, values),
      sample: async () =>
        this.#shared.sample ??= (await this.#use("find", (db, options) => db.find(anyRow, options)))[0],
    });
  }

  /** Returns the entries that have one of some stored values in a unique field. */
  async #rowsWith(field: string, values: readonly DbValue[]): Promise<KvEntry[]> {
    const entries: KvEntry[] = [];
    for (let first = 0; first < values.length; first += PAGE) {
      const where = [{ field, in: values.slice(first, first + PAGE) }];
      const query = { table: this.#shared.name, where, limit: PAGE };
      entries.push(...await this.#use("find", (db, options) => db.find(query, options)));
    }
    return entries;
  }

  /** A query must not depend on an index that another program has declared. The service `muon.db` knows no declarations. */
  #check(db: Db, query: DbFilter): void {
    const { context, index } = this.#shared;
    checkQuery(db, query, (field) => context === undefined || index.includes(field));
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
    void this.#createIndexes({ probes: !shared.store.isBilled }).catch((error) => {
      log.debug("the indexes of a table are not ready", { table: shared.name, error });
    }).finally(waited.resolve);
    await waited.promise;
    timer.cancel();
  }

  #use<T>(operation: string, work: (db: Db, options: KvOptions) => Promise<T>): Promise<T> {
    const { name, store } = this.#shared;
    return store.use((kv, options) => work(searchable(kv), options), this.#call, `${operation} ${name}`);
  }
}

/** Returns the number of rows to read after a page that took some ms, or 0 if it is not worth growing. */
function grownSize(
  page: readonly KvEntry[],
  { took, where }: Pick<DbFilter, "where"> & { readonly took: number },
): number {
  const room = Math.min(GROWTH.limit / took, GROWTH.rows / page.length, GROWTH.bytes / bytesIn(page));
  if (page.length === 0 || room <= 1) return 0;
  // Each page of a list reads all rows of its values, so the second page takes as many as it may.
  if (where.some(isList)) return Math.min(GROWTH.rows, Math.floor(Math.max(2, room) * page.length));
  return took >= GROWTH.slow ? 2 * page.length : 0;
}
