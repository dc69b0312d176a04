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

/** How long an operation waits for an index to be built before it goes on without the index, in ms. */
const INDEX_WAIT_TIMEOUT = 2_000;

/** An entry that a query found. */
export interface Row<T> extends Entry<T> {
  /** The position of this row. Pass it as `after` to get the following rows. */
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
   * The fields that each get an index. A string in such a field may have up to 1,024 bytes. For a list, write `tags[]`:
   * that index serves `has`.
   *
   * @default {none: a query reads all rows}
   */
  readonly index?: readonly (Field<T> | DateField<T> | `${ListField<T>}[]`)[];
  /**
   * The fields in which no two rows may have the same value, except `null`. Each field is unique by itself, and also
   * gets an index. Writing a duplicate fails with `already_exists`, and `duplicateField` returns the field of that
   * error.
   *
   * @default {none}
   */
  readonly unique?: readonly (Field<T> | DateField<T>)[];
}

/**
 * Declares a table. It is in the store that `--db` chooses, or by default in the store of `--kv`.
 *
 * @param schema Schema of the rows. They are objects, and are stored as JSON.
 * @param options Besides single fields, `index` takes lists of two or three fields. Such a compound index serves
 *   queries for given values of its first fields, with an order or a range on the next field. The strings in its fields
 *   may have any length.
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

/** The time between two checks that a table's indexes still exist, in ms. Readiness is checked far more often. */
const INDEX_CHECK_INTERVAL = 60_000;
/** How long a readiness check waits for the check of the indexes if the table has been ready before, in ms. */
const REBUILD_WAIT_TIMEOUT = 250;

const UNPARSED_UNIQUE_WARNING = "a unique field is compared as it was given, not as it is read";

/** The state of a table that all handlers share. */
export interface SharedTable extends SearchedTable {
  /** Until when the store is assumed to enforce the unique fields without a new check, in ms on the monotonic clock. */
  uniqueUntil?: number;
  /**
   * For each unique field: until when the unique index on its digests is assumed to exist, and the promise that writes
   * await while it is created.
   */
  digestChecks?: Map<string, { readonly until: number; readonly waited: Promise<void> }>;
  /** The most recently logged message about existing duplicates. */
  duplicates?: string;
  /** Whether queries have stopped waiting for the indexes to be built. */
  indexed?: boolean;
  /** Until when readiness checks assume that the indexes are complete, in ms on the monotonic clock. */
  trustedUntil?: number;
  /** Whether a readiness check has passed, so that later checks need not wait for an index to be built. */
  wasReady?: boolean;
  /** The running check and rebuild of the indexes that a readiness check has started, if there is one. */
  rebuilding?: Promise<void> | undefined;
  /** The reasons of the warnings that have been logged, so that none is repeated. */
  warned?: Set<string>;
}

/** Implements {@link Table}. */
export class TableCore extends BucketCore {
  /** Reads the table's stored rows, a page at a time. */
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
   * Checks readiness, and creates the indexes, also if the store has lost them. If the table has been ready before, a
   * build continues in the background. Otherwise all nodes would wait for the same build, and none would accept calls.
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
    await waitAtMost(store.system.clock, REBUILD_WAIT_TIMEOUT, shared.rebuilding);
  }

  /** Checks that the table can be read, and returns the abilities of its store. */
  #probe(): Promise<DbAbilities> {
    return this.pages.use("index", async (db, options) => {
      await db.find({ table: this.#shared.name, where: [], limit: 1 }, options);
      return db.can;
    });
  }

  /**
   * Builds an index in a store that has just responded. A timeout is therefore reported as an unfinished index, and not
   * as an unhealthy store.
   */
  #buildIndex(work: (db: Db) => Promise<void>): Promise<void> {
    let runningOptions: KvOptions | undefined;
    return this.pages.use("index", (db, options) => (runningOptions = options, work(db))).catch((error) => {
      if (!runningOptions?.aborted) throw error;
      const message =
        `An index of the table ${this.#shared.name} is not complete yet. The store is building it, ` +
        "or the build waits for the end of an open transaction in the database";
      throw new MuonError("unavailable", message, { id: "muon.db" });
    });
  }

  /** Builds the missing indexes. Fails only if the table cannot accept writes until an operator has acted. */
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
    if (this.#areUniqueFieldsConfirmed) return;
    await this.#buildIndex((db) => this.#makeUnique(db)).catch((error) => {
      // Show the keys of duplicates only in the start error of a process, which an operator reads. On the edge, the
      // start is part of a request, so a caller would see them.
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

  /** Makes a write wait until the store enforces the unique fields. */
  override prepareWrite(): Promise<void> | undefined {
    return this.#areUniqueFieldsConfirmed ? undefined : this.pages.use("index", (db) => this.#makeUnique(db));
  }

  /** Converts a write's errors about unique fields into errors that callers may see. */
  override explained<T>(write: Promise<T>): Promise<T> {
    if (!this.#shared.unique?.length) return write;
    return write.catch((error) => {
      const field = this.#shared.unique!.find((field) => digestFieldOf(field) === duplicateField(error));
      // Take the table's name from the error, because in a transaction the error may be about another table.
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
      if (digest === undefined) this.#warnOnce(UNPARSED_UNIQUE_WARNING, reason);
      else await this.#makeDigestsUnique(field);
    }
    return row;
  }

  /**
   * Throws if another row stores the unparsed input value in a unique field. Earlier releases stored such a field as it
   * was given, and the index cannot tell that this equals the parsed value.
   */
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

  /**
   * Adds a unique index on the digests of a field. Writes go on if this fails or is slow, because the field itself is
   * already unique.
   */
  async #makeDigestsUnique(field: string): Promise<void> {
    const { name: table, store, context } = this.#shared;
    const { clock } = context!.system;
    const checks = this.#shared.digestChecks ??= new Map();
    if (clock.now() >= (checks.get(field)?.until ?? -Infinity)) {
      // Pass no call, so that the end of this call does not cancel the work for other writes.
      const adding = store.use((kv) => addUnique(searchable(kv), { table, field: digestFieldOf(field) }))
        .catch((error) => this.#warnOnce(UNPARSED_UNIQUE_WARNING, MuonError.from(error).detail));
      const waitEnded = Promise.withResolvers<void>();
      const timer = clock.after(INDEX_WAIT_TIMEOUT, waitEnded.resolve);
      void adding.finally(() => (timer.cancel(), waitEnded.resolve()));
      checks.set(field, { until: clock.now() + INDEX_CHECK_INTERVAL, waited: waitEnded.promise });
    }
    await checks.get(field)!.waited;
  }

  /**
   * If existing rows prevent a field from being made unique, logs the error, and returns an error without their keys.
   * The callers of a handler or of `/readyz` must not learn the keys.
   */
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

  /** Whether the store has recently confirmed that it enforces all unique fields. */
  get #areUniqueFieldsConfirmed(): boolean {
    const { unique, uniqueUntil = -Infinity, context } = this.#shared;
    return !unique?.length || context!.system.clock.now() < uniqueUntil ||
      this.#isolateUniqueFlag?.get() !== undefined;
  }

  async #makeUnique(db: Db): Promise<void> {
    const { name: table, unique = [], context } = this.#shared;
    for (const field of unique) await addUnique(db, { table, field });
    this.#shared.uniqueUntil = context!.system.clock.now() + INDEX_CHECK_INTERVAL;
    this.#isolateUniqueFlag?.set(true);
  }

  /** The isolate's cached flag that the fields are unique. On the edge, it saves later requests the check. */
  get #isolateUniqueFlag(): Recent<true> | undefined {
    const { name, unique, store } = this.#shared;
    return store.recent(`unique ${name} ${unique?.join()}`, INDEX_CHECK_INTERVAL);
  }

  async #createIndexes(): Promise<void> {
    const { name, context, trustedUntil = 0 } = this.#shared;
    const clock = context?.system.clock;
    await this.#buildIndex(async (db) => {
      if (clock !== undefined && clock.now() < trustedUntil) return;
      for (const field of this.#storedIndexes) {
        await addIndex(db, { table: name, field }).catch((error) => this.#onIndexRefused(db, error));
      }
      if (clock !== undefined) this.#shared.trustedUntil = clock.now() + INDEX_CHECK_INTERVAL;
    });
    this.#shared.indexed = true;
    this.#isolateIndexedFlag?.set(true);
    this.#shared.store.throwIfEmptied();
  }

  /** The indexes that the store needs, in the format that `addIndex` takes. */
  get #storedIndexes(): string[] {
    const { index, compound = [] } = this.#shared;
    return [...new Set([...index, ...compound.flatMap(storedIndexesOf).map((fields) => fields.join())])];
  }

  /** The isolate's cached flag that the indexes exist. On the edge, it saves later requests the check. */
  get #isolateIndexedFlag(): Recent<true> | undefined {
    const { name, store } = this.#shared;
    return store.recent(`indexes ${name} ${this.#storedIndexes.join(" ")}`, Infinity);
  }

  /**
   * Logs a warning, instead of failing, if the database user may not create an index or the existing rows do not fit
   * it. The table works without the index, and the logged error says what to do.
   */
  #onIndexRefused({ can }: Db, error: unknown): void {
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

  /**
   * Applies PostgreSQL's limits on values in all stores, so that a program does not begin to fail when it moves to
   * PostgreSQL.
   */
  override checkValue(key: string, value: unknown): void {
    const { name, index } = this.#shared;
    const invalidFieldError = (field: string, problem: string) =>
      new MuonError("invalid_argument", `The field ${field} of ${name}/${key} ${problem}`, { id: "muon.db" });
    JSON.stringify(value, (field, part) => {
      if (isSearchable(field) && (typeof part !== "string" || isSearchable(part))) return part;
      throw invalidFieldError(field, "has U+0000 or half a surrogate pair, which a table cannot store");
    });
    for (const field of index) {
      const part: unknown = Object(value)[field];
      if (typeof part === "string" && utf8(part).length > MAX_INDEXED) {
        throw invalidFieldError(field, `has an index, so it may have at most ${MAX_INDEXED} bytes`);
      }
    }
  }

  async *find(
    query: AnyQuery = {},
    { onInvalid, ...unknownOptions }: ScanOptions = {},
  ): AsyncGenerator<Row<unknown>, void> {
    warnOfNames(unknownOptions, { names: ["onInvalid"], of: "table.find" });
    const compiled = await this.compile(query);
    let { limit } = compiled;
    for await (const entries of this.pages.find(compiled, { wanted: () => limit, warns: true })) {
      for (const entry of entries) {
        const stored = tryParse(entry);
        const position = positionOf(entry, compiled, stored);
        // Await only a real promise: most schemas are synchronous, and each `await` costs as much as running a small
        // schema.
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
   * @param options `deletes`: whether the query is for a deletion. A bound of a date field that is not a date is then
   *   an error, and not just a warning.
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
    if (!indexed) await this.#indexBeforeFirstQuery();
    return { ...compiled, where: await this.pages.withParsedValues(compiled.where) };
  }

  /** Creates the indexes before the first query. If the store can search without indexes, waits only briefly for them. */
  async #indexBeforeFirstQuery(): Promise<void> {
    const shared = this.#shared;
    if (shared.context === undefined || this.#isolateIndexedFlag?.get()) return;
    const can = await shared.store.use((kv) => Promise.resolve(searchable(kv).can), this.#call);
    if (can.unindexed === false) return await this.ready();
    const { log, system: { clock } } = shared.context;
    const waitEnded = Promise.withResolvers<void>();
    const timer = clock.after(INDEX_WAIT_TIMEOUT, () => {
      shared.indexed = true;
      waitEnded.resolve();
    });
    const creating = shared.store.isBilled
      ? this.#createIndexes()
      : this.#probe().then(() => this.#createIndexes());
    void creating.catch((error) => {
      log.debug("the indexes of a table are not ready", { table: shared.name, error });
    }).finally(waitEnded.resolve);
    await waitEnded.promise;
    timer.cancel();
  }
}
