/**
 * Tables: buckets that can be searched by the fields of their values.
 *
 * @module
 */

import { withTrackedCalls } from "../../runtime/client/detachment.ts";
import { declareBucket } from "../../runtime/base/schema/declared_buckets.ts";
import { MuonError, valueText } from "../../runtime/base/model/errors.ts";
import type {
  AnyResource,
  BuiltInResource,
  Resource,
  ResourceFact,
} from "../../runtime/base/model/resource.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import { isPromise } from "../../runtime/base/util/async.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import {
  type Bucket,
  BucketCore,
  checkBucketSchema,
  type Entry,
  type ScanOptions,
  tryParseEntryValue,
  type WriteOptions,
} from "../kv/bucket.ts";
import type { Draft } from "../kv/draft.ts";
import {
  type AnyQuery,
  compileQuery,
  cursorOf,
  cursorPositionOf,
  duplicateError,
  duplicateField,
  type Field,
  isCompoundFieldList,
  isSearchableText,
  type ListField,
  type Query,
  sortDefaultOf,
} from "../store/search.ts";
import { LOCKS_BUCKET } from "../store/fence.ts";
import type { KvEntry } from "../store/kv.ts";
import { MAX_INDEXED_BYTES } from "../store/sql.ts";
import { checkName, isFieldName, listFieldOf } from "../store/names.ts";
import { type StoreCall, stores } from "../kv/stores.ts";
import { databases } from "./databases.ts";
import { dateFieldsOf, missortedDateOf, textSpellingOf } from "./internal/date_fields.ts";
import {
  digestFieldOf,
  isStoredAsParsed,
  refuseChangedUniqueValues,
  withIndexableValues,
} from "./internal/row_values.ts";
import { type SharedTableState, TableIndexes, UNPARSED_UNIQUE_WARNING } from "./internal/table_indexes.ts";
import { TablePages } from "./internal/table_pages.ts";
import { defaultsFor, TableSearch } from "./internal/table_search.ts";
import type { StoredValue } from "../kv/stored_value.ts";
import { readMissingKey, withWarmUp } from "../shared/warm_ups.ts";

/** An entry that a query found. */
export interface Row<T> extends Entry<T> {
  /** The position of this row. Pass it as `after` to get the following rows. */
  readonly cursor: string;
}

/** A bucket that can be searched. An invalid query fails with `invalid_argument`. */
export interface Table<T> extends Bucket<T> {
  /** Returns the rows that match. It reads them in pages, so it may see writes that happen meanwhile, but yields each key only once. */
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
   * A list of two or three fields is a compound index. It serves queries for given values of its first fields, with an
   * order or a range on the next field. The strings in its fields may have any length.
   *
   * @default {none: a query reads all rows}
   */
  readonly index?: readonly (Field<T> | `${ListField<T>}[]` | readonly [Field<T>, Field<T>, Field<T>?])[];
  /**
   * The fields in which no two rows may have the same value, except `null`. Each field is unique by itself, and also
   * gets an index. Writing a duplicate fails with `already_exists`, and `duplicateField` returns the field of that
   * error.
   *
   * @default {none}
   */
  readonly unique?: readonly Field<T>[];
}

/**
 * Declares a table. It is in the store that `--db` chooses, or by default in the store of `--kv`.
 *
 * @param schema Schema of the rows. They are objects, and are stored as JSON.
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
  options: TableOptions<NoInfer<T>> = {},
): Resource<Table<T>> {
  checkOptionNames(options, { names: ["index", "unique"], of: "table" });
  const { index = [], unique = [] } = options;
  checkName("table", name);
  checkBucketSchema(name, schema);
  checkFields(
    `index of the table ${name}`,
    index,
    (item) => Array.isArray(item) || isFieldName(listFieldOf(item) ?? item),
  );
  checkFields(`unique of the table ${name}`, unique, isFieldName);
  const indexedFields = [...new Set([...index.filter((item) => typeof item === "string"), ...unique])];
  const compoundIndexes = index.filter((item) => Array.isArray(item)).map((fields) =>
    checkedCompound(name, fields)
  );
  const resource: Resource<TableCore> & BuiltInResource = {
    name: `table ${name}`,
    isBuiltIn: true,
    holdsTimers: true,
    open: (context) => {
      for (const field of [...indexedFields, ...compoundIndexes.flat()]) textSpellingOf(schema, field);
      const [store, locksStore] = [context.use(databases).of(name), context.use(stores).of(LOCKS_BUCKET)];
      store.offerTimers();
      return new TableCore({
        name,
        schema,
        index: indexedFields,
        compound: compoundIndexes,
        unique,
        context,
        store,
        locks: locksStore,
      });
    },
    ready: (table) => table.ready(),
    bind: (table, call) => withTrackedCalls(table.within(call), call),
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
  if (isCompoundFieldList(fields)) return [...fields];
  throw new TypeError(
    `An index of several fields of the table ${table} must list two or three different fields, none of them a list: ` +
      `current value is ${
        Array.isArray(fields) ? `[${fields.map(valueText).join(", ")}]` : valueText(fields)
      }`,
  );
}

/** Implements {@link Table}. */
export class TableCore extends BucketCore {
  /** Reads the table's stored rows, a page at a time. */
  readonly pages: TablePages;
  readonly #sharedState: SharedTableState;
  readonly #call: StoreCall | undefined;
  readonly #indexes: TableIndexes;

  constructor(shared: SharedTableState, call?: StoreCall, draft?: Draft) {
    super(shared, call, draft);
    this.pages = new TablePages(shared, call);
    this.#sharedState = shared;
    this.#call = call;
    this.#indexes = new TableIndexes(shared, this.pages, call);
  }

  override within(call: StoreCall | undefined, draft?: Draft): TableCore {
    return new TableCore(this.#sharedState, call, draft);
  }

  override ready(): Promise<void> {
    return this.#indexes.ready();
  }

  override set(key: string, value: unknown, options?: WriteOptions): Promise<Entry<unknown>> {
    return this.withPublicErrors(super.set(key, value, options));
  }

  override update(
    key: string,
    change: (value: never) => unknown,
    options?: Omit<WriteOptions, "revision">,
  ): Promise<unknown> {
    return this.withPublicErrors(super.update(key, change, options));
  }

  override prepareWrite(): Promise<void> | undefined {
    return this.#indexes.prepareWrite();
  }

  /** Converts a write's errors about unique fields into errors that callers may see. */
  override withPublicErrors<T>(write: Promise<T>): Promise<T> {
    if (!this.#sharedState.unique?.length) return write;
    return write.catch((error) => {
      const field = this.#sharedState.unique!.find((field) => digestFieldOf(field) === duplicateField(error));
      // Take the table's name from the error, because in a transaction the error may be about another table.
      if (field !== undefined) throw duplicateError({ table: error.details[0].value.table, field });
      throw this.#call === undefined ? error : this.#indexes.withoutKeys(error);
    });
  }

  override checkConversion(givenJson: string, row: StoredValue): Promise<void> | undefined {
    if (!this.#sharedState.unique?.length) return undefined;
    return refuseChangedUniqueValues(this.#sharedState, Object(JSON.parse(givenJson)), row);
  }

  override async storedInput(key: string, input: StoredValue): Promise<StoredValue> {
    const { name, unique = [] } = this.#sharedState;
    const row = await withIndexableValues(input, this.#sharedState);
    for (const field of unique) {
      const givenValue = Object(input.stored)[field];
      const { [field]: stored, [digestFieldOf(field)]: digest } = Object(row.stored);
      if (stored !== givenValue && (stored ?? null) !== null) {
        await this.#refuseIfTaken(key, { field, given: givenValue });
      }
      if (isStoredAsParsed(row, field)) continue;
      const reason = `The schema of ${name} transforms ${field}, and keeps or refuses unknown fields`;
      if (digest === undefined) this.#indexes.warnOnce(UNPARSED_UNIQUE_WARNING, reason);
      else await this.#indexes.makeDigestsUnique(field);
    }
    return row;
  }

  /**
   * Throws if another row stores the unparsed input value in a unique field. The rows of 793fbd99 and before may have
   * such a field as it was given, and the index cannot tell that this equals the parsed value.
   */
  async #refuseIfTaken(
    key: string,
    { field, given }: { readonly field: string; readonly given: unknown },
  ): Promise<void> {
    if (typeof given !== "number" && !(typeof given === "string" && isSearchableText(given))) return;
    const { name: table } = this.#sharedState;
    const where = [{ field, in: [given] }];
    const [row] = await this.pages.use("find", (db, options) => db.find({ table, where, limit: 1 }, options));
    if (row !== undefined && row.key !== `${table}/${key}`) throw duplicateError({ table, field });
  }

  override report(): ResourceFact[] {
    const { index, compound = [], unique = [] } = this.#sharedState;
    const indexes = [...index, ...compound.map((fields) => `(${fields.join(", ")})`)];
    return [
      ...super.report(),
      { name: "indexes", value: indexes.join(", ") || "none" },
      ...unique.length === 0 ? [] : [{ name: "unique", value: unique.join(", ") }],
    ];
  }

  /**
   * Applies PostgreSQL's limits on values in all stores, so that a program does not begin to fail when it moves to
   * PostgreSQL. Also refuses a date that would sort wrongly.
   */
  override checkValue(key: string, row: StoredValue, before?: KvEntry): void {
    const [{ name, index }, value] = [this.#sharedState, row.stored];
    const invalidFieldError = (field: string, problem: string) =>
      new MuonError("invalid_argument", `The field ${field} of ${name}/${key} ${problem}`, { id: "muon.db" });
    // Visit the fields only if the JSON may have such a character, because that is much slower than searching the text.
    if (/\\u(0000|d[89a-f])/i.test(row.json) || !row.json.isWellFormed()) {
      JSON.stringify(value, (field, fieldValue) => {
        if (isSearchableText(field) && (typeof fieldValue !== "string" || isSearchableText(fieldValue))) {
          return fieldValue;
        }
        throw invalidFieldError(field, "has U+0000 or half a surrogate pair, which a table cannot store");
      });
    }
    const dateField = missortedDateOf(row, before);
    if (dateField !== undefined) {
      throw invalidFieldError(
        dateField,
        'would sort wrongly: write a date in UTC, as "2030-02-01T00:00:00Z", in the years 0 to 9999. For "never", use 9999-12-31',
      );
    }
    for (const field of index) {
      const fieldValue: unknown = Object(value)[field];
      if (typeof fieldValue === "string" && utf8(fieldValue).length > MAX_INDEXED_BYTES) {
        throw invalidFieldError(field, `has an index, so it may have at most ${MAX_INDEXED_BYTES} bytes`);
      }
    }
  }

  async *find(
    query: AnyQuery = {},
    options: ScanOptions = {},
  ): AsyncGenerator<Row<unknown>, void> {
    checkOptionNames(options, { names: ["onInvalid"], of: "table.find" });
    const { onInvalid } = options;
    const search = await this.search(query);
    const { query: compiledQuery, sortDefault } = search;
    let { limit } = compiledQuery;
    const { name, store } = this.#sharedState;
    using loop = store.openLoops.open(`${name}/`, { isSorted: compiledQuery.order !== undefined });
    for await (const entries of search.find({ rowsNeeded: () => limit, warnsIfSlow: true })) {
      for (const entry of entries) {
        if (limit === 0) return;
        if (!loop.advanceTo(entry.key)) continue;
        const storedValue = tryParseEntryValue(entry);
        const position = entry.sortValue === undefined
          ? cursorPositionOf(entry, compiledQuery, storedValue)
          : { key: entry.key, value: entry.sortValue };
        // Await only a real promise: most schemas are synchronous, and each `await` costs as much as running a small
        // schema.
        const decodeResult = onInvalid === undefined
          ? this.decode(entry, storedValue)
          : this.decodeOrSkip(entry, onInvalid, storedValue);
        const row = isPromise(decodeResult) ? await decodeResult : decodeResult;
        if (row === undefined) continue;
        limit--;
        yield {
          key: row.key,
          value: row.value,
          revision: row.revision,
          cursor: cursorOf(position, compiledQuery, sortDefault),
        };
        const pendingPause = store.loop.next();
        if (pendingPause !== undefined) await pendingPause;
      }
    }
  }

  async count(query: Pick<AnyQuery, "where"> = {}): Promise<number> {
    return await (await this.search(query, { isSorted: false })).count();
  }

  /**
   * Checks a query, and prepares it for the store.
   *
   * @param options `isSorted`: whether the order of the query applies. @default {true}
   */
  async search(
    query: AnyQuery,
    { isSorted = true }: { readonly isSorted?: boolean } = {},
  ): Promise<TableSearch> {
    this.checkMayRead();
    const [table, { pages }] = [this.#sharedState, this];
    const { where, order, ...others } = compileQuery(table.name, query, dateFieldsOf(table.schema));
    if (!table.indexed) await this.#indexes.indexBeforeFirstQuery();
    const compiledQuery = {
      ...others,
      order: isSorted ? order : undefined,
      where: await pages.withParsedValues(where),
    };
    const defaults = await defaultsFor(compiledQuery, table);
    return new TableSearch(compiledQuery, {
      table,
      pages,
      defaults,
      sortDefault: sortDefaultOf(query.after),
    });
  }
}
