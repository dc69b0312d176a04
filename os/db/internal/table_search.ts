/**
 * Runs one query of a table, so that it sees what `get` sees: a row that lacks a field has that field's default.
 *
 * @module
 */

import { text } from "../../../runtime/base/util/bytes.ts";
import { readValueOf } from "../../kv/alternatives.ts";
import { losslessJsonOf } from "../../kv/message_values.ts";
import type { DbQuery, DbValue } from "../../store/db.ts";
import { byUtf8, type KvEntry } from "../../store/kv.ts";
import { compareDbValues, fieldValueOf, matchesCondition, parseRow, toDbValue } from "../../store/search.ts";
import { type FieldDefault, fieldDefaultOf } from "./field_defaults.ts";
import { type SearchPart, type SearchPartOptions, searchPartsOf } from "./search_parts.ts";
import {
  TABLE_PAGE_SIZE,
  type TablePageOptions,
  type TablePages,
  type TableSearchState,
} from "./table_pages.ts";

/** An entry that a query has found. */
export interface FoundEntry extends KvEntry {
  /** The value by which the entry sorts. @default {the stored value of the order's field} */
  readonly sortValue?: DbValue;
}

/** A key after nearly all others. It must be valid, because a store behind a service gets it in a cursor. */
const LATE_KEY = "\u{10fffe}".repeat(8);

type Position = NonNullable<DbQuery["after"]>;

/** One page of one part. */
interface PartPage {
  readonly rows: readonly (Position & { readonly entry: KvEntry; readonly part: SearchPart })[];
  /** Whether the part may have further rows. */
  readonly isFull: boolean;
  readonly grownSize: number;
}

/** Returns the defaults of the fields that a query names. */
export async function defaultsFor(
  { where, has = [], order }: DbQuery,
  table: TableSearchState,
): Promise<Map<string, FieldDefault>> {
  const defaults = new Map<string, FieldDefault>();
  const fieldsWithoutDefault = table.fieldsWithoutDefault ??= new Set();
  for (const { field } of [...where, ...has, ...order === undefined ? [] : [order]]) {
    if (defaults.has(field) || fieldsWithoutDefault.has(field)) continue;
    const fieldDefault = await fieldDefaultOf(table.schema, field);
    if (fieldDefault !== undefined) defaults.set(field, fieldDefault);
    // Limit the set, because the names of the fields may come from a caller.
    else if (fieldsWithoutDefault.size < TABLE_PAGE_SIZE) fieldsWithoutDefault.add(field);
  }
  return defaults;
}

/** A query of a table. */
export class TableSearch {
  /** The query, as a store takes it. */
  readonly query: DbQuery;
  /** The value at which the rows sort that get the default of the order's field, if it has one. */
  readonly sortDefault: DbValue | undefined;
  readonly #table: TableSearchState;
  readonly #pages: TablePages;
  readonly #defaults: ReadonlyMap<string, FieldDefault>;

  /**
   * @param options `sortDefault`: the value from the query's cursor. It replaces the current default, so that all pages
   *   agree on a default that is computed, such as the time.
   */
  constructor(query: DbQuery, { table, pages, defaults, sortDefault }: {
    readonly table: TableSearchState;
    readonly pages: TablePages;
    readonly defaults: ReadonlyMap<string, FieldDefault>;
    readonly sortDefault?: DbValue | undefined;
  }) {
    this.query = query;
    this.#table = table;
    this.#pages = pages;
    this.#defaults = defaults;
    const values = query.order && defaults.get(query.order.field)?.values;
    this.sortDefault = values?.length === 1 ? sortDefault ?? toDbValue(values[0]) ?? undefined : undefined;
  }

  /** Returns the pages of the query. A page may be empty, or have more rows than are needed. */
  async *find(options: TablePageOptions = {}): AsyncGenerator<readonly FoundEntry[], void> {
    if (this.#isPlain) return yield* this.#pages.find(this.query, options);
    const { index, compound = [] } = this.#table;
    // With an offset, prefer one part, because only then can the store skip the rows.
    const parts = await this.#partsOf((field) =>
      !this.query.offset && (index.includes(field) || compound.flat().includes(field))
    );
    const [{ where, has, needsTest, sortValue } = { where: [] }] = parts;
    if (parts.length === 1 && !needsTest && sortValue === undefined) {
      yield* this.#pages.find({ ...this.query, where, has }, options);
    } else yield* this.#findInParts(parts, options);
  }

  /** Returns all rows that match, in any order. A row may come twice. */
  async *findAll(): AsyncGenerator<readonly KvEntry[], void> {
    for (const { where, has } of await this.#partsOf(() => true)) {
      const filter = { table: this.query.table, where, has };
      const order = await this.#pages.fastestOrder(filter);
      // Follow a pass in index order with a pass in key order. A concurrent write may move a row behind the cursor of the
      // first pass, and the second finds the few such rows.
      for (const query of order === undefined ? [filter] : [{ ...filter, order }, filter]) {
        for await (const page of this.#pages.find(query)) {
          yield this.#isPlain ? page : await this.#matching(page);
        }
      }
    }
  }

  /** Returns the number of rows that match. */
  async count(): Promise<number> {
    let count = 0;
    for (const { where, has, needsTest } of await this.#partsOf(() => false)) {
      const filter = { table: this.query.table, where, ...has && { has } };
      if (!needsTest) count += await this.#pages.count(filter);
      else for await (const page of this.#pages.find(filter)) count += (await this.#matching(page)).length;
    }
    return count;
  }

  /** Whether the store finds exactly the rows of the query. */
  get #isPlain(): boolean {
    return this.#defaults.size === 0;
  }

  /** Whether an entry meets the conditions of the query. */
  async matches(entry: KvEntry): Promise<boolean> {
    const row = parseRow(entry.value);
    for (const condition of this.query.where) {
      const value = toDbValue(await this.#valueOf(condition.field, { entry, row }));
      if (!matchesCondition(value, condition)) return false;
    }
    for (const { field, item } of this.query.has ?? []) {
      const list = await this.#valueOf(field, { entry, row });
      if (!Array.isArray(list) || !list.map(toDbValue).includes(item)) return false;
    }
    return true;
  }

  async #matching(entries: readonly KvEntry[]): Promise<KvEntry[]> {
    const results = await Promise.all(entries.map((entry) => this.matches(entry)));
    return entries.filter((_, index) => results[index]);
  }

  /** Returns the JSON value of a field: the stored one, or the one that a read puts in place of a missing one. */
  async #valueOf(
    field: string,
    { entry, row }: { readonly entry: KvEntry; readonly row: ReturnType<typeof parseRow> },
  ): Promise<unknown> {
    const [stored, fieldDefault] = [row?.[field], this.#defaults.get(field)];
    if (fieldDefault === undefined || row === undefined || (stored ?? null) !== null) return stored;
    if (fieldDefault.isCertain) return fieldDefault.values[0];
    try {
      const read = await readValueOf(this.#table.schema, text(entry.value), "row");
      return JSON.parse(losslessJsonOf(Object(read)[field] ?? null));
    } catch {
      // Let a row that does not fit the schema match, so that `find` reports it, if its default is not in doubt.
      return stored === undefined && fieldDefault.values.length === 1 ? fieldDefault.values[0] : stored;
    }
  }

  async #partsOf(prefersSplit: SearchPartOptions["prefersSplit"]): Promise<SearchPart[]> {
    const { query, sortDefault: value } = this;
    if (this.#defaults.size === 0) return [query];
    return searchPartsOf(query, {
      defaults: this.#defaults,
      sorted: value === undefined ? undefined : { field: query.order!.field, value },
      prefersSplit,
      canMerge: (await this.#pages.abilities()).keyOrder !== false,
    });
  }

  /** Reads a page of each part, yields the rows up to the end of the shortest full page, and goes on from there. */
  async *#findInParts(
    parts: readonly SearchPart[],
    { rowsNeeded = () => Infinity, warnsIfSlow = false }: TablePageOptions,
  ): AsyncGenerator<readonly FoundEntry[], void> {
    let { after, offset = 0 } = this.query;
    for (let limit = Math.min(rowsNeeded() + offset, TABLE_PAGE_SIZE); rowsNeeded() > 0;) {
      const readPages = (isForMissing: boolean): Promise<PartPage[]> =>
        Promise.all(
          parts.filter((part) => Boolean(part.isForMissing) === isForMissing)
            .map((part) => this.#readPart(part, { after, limit, warnsIfSlow })),
        );
      // Read the rows that lack a field first. A row that gets the field meanwhile is then found at least once.
      const pages = [...await readPages(true), ...await readPages(false)];
      const [end] = pages.filter(({ isFull }) => isFull).map(({ rows }) => rows.at(-1)!).sort(this.#compare);
      const rows = pages.flatMap(({ rows }) => rows);
      // Do not sort the rows of a single part, because only the store may know the order of its keys.
      const dueRows = pages.length === 1
        ? rows
        : rows.filter((row) => end === undefined || this.#compare(row, end) <= 0).sort(this.#compare);
      const entries: FoundEntry[] = [];
      for (const { entry, part, value } of dueRows) {
        if (part.needsTest && !await this.#belongsTo(part, entry)) continue;
        if (offset > 0) offset--;
        else entries.push({ ...entry, sortValue: value });
      }
      yield entries;
      if (end === undefined) return;
      after = { key: end.key, value: end.value };
      limit = Math.max(limit, TABLE_PAGE_SIZE, ...pages.map(({ grownSize }) => grownSize));
    }
  }

  async #belongsTo({ sortValue }: SearchPart, entry: KvEntry): Promise<boolean> {
    if (!await this.matches(entry)) return false;
    if (sortValue === undefined) return true;
    const value = await this.#valueOf(this.query.order!.field, { entry, row: parseRow(entry.value) });
    return (toDbValue(value) === null) === (sortValue === null);
  }

  async #readPart(
    part: SearchPart,
    { after, limit, warnsIfSlow }: Pick<DbQuery, "after" | "limit"> & { readonly warnsIfSlow: boolean },
  ): Promise<PartPage> {
    const [{ table, order }, { where, has, sortValue }] = [this.query, part];
    const skipsNull = this.sortDefault !== undefined && sortValue === undefined;
    if (sortValue !== undefined && after !== undefined) {
      const side = this.#compare(after, { ...after, value: sortValue });
      if (side > 0) return { rows: [], isFull: false, grownSize: 0 };
      after = side === 0 ? { key: after.key, value: null } : undefined;
    } else if (skipsNull && !order!.descending && (after?.value ?? null) === null) {
      after = { key: `${table}/${LATE_KEY}`, value: null };
    }
    const query = { table, where, ...has && { has }, order, after, limit };
    const { entries, isFull, grownSize } = await this.#pages.readPage(query, { warnsIfSlow });
    const rows = entries.map((entry) => {
      const value = order === undefined ? null : sortValue ?? fieldValueOf(entry, order.field);
      return { key: entry.key, value, entry, part };
    }).filter(({ value }) => !skipsNull || value !== null);
    return { rows, isFull: isFull && rows.at(-1)?.key === entries.at(-1)!.key, grownSize };
  }

  readonly #compare = (a: Position, b: Position): number =>
    (this.query.order?.descending ? -1 : 1) * (compareDbValues(a.value, b.value) || byUtf8(a.key, b.key));
}
